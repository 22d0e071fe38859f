"""Finds the missing packages of an optional extra, such as `console`, without importing them."""

import shlex
import sys
from collections.abc import Mapping
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from partitions.clients.tools.errors import PreconditionFailed

CONSOLE: Final = {"jinja2": "jinja2", "re2": "google-re2", "starlette": "starlette"}
OIDC: Final = {"authlib": "authlib", "joserfc": "joserfc"}
REGISTRY: Final = {
    "fastavro": "fastavro",
    "jsonschema": "jsonschema",
    "grpc_tools": "grpcio-tools",
    "google.protobuf": "protobuf",
    "google.type": "googleapis-common-protos",
}
HAS_PTARS: Final = sys.version_info < (3, 15)
"""Whether `tables` includes ptars, which decodes Protobuf records. It refuses later Pythons."""
TABLES: Final = {
    **{name: name for name in ("duckdb", "numpy", "pyarrow")},
    **({"ptars": "ptars"} if HAS_PTARS else {}),
    **REGISTRY,
}


def missing(what: str, extra: str, packages: Mapping[str, str]) -> str | None:
    """Return a message that says which packages `what` still needs, or None if all are installed.
    `packages` maps module names to the names on PyPI."""
    absent = [package for module, package in packages.items() if not _is_installed(module)]
    if not absent:
        return None
    command = shlex.join([*_installer(), *absent])
    return f"{what} needs the extra `{extra}`: {command} (docs/start/install.md)"


def _installer() -> list[str]:
    """Return the command that adds packages here. The environments of pipx and uv have no pip."""
    environment = Path(sys.prefix)
    if (environment / "pipx_metadata.json").exists():
        return ["pipx", "inject", environment.name]
    if (environment / "uv-receipt.toml").exists():
        return ["uv", "pip", "install", "--python", sys.executable]
    return ["pip", "install"]


def require(what: str, extra: str, packages: Mapping[str, str]) -> None:
    """Raise PreconditionFailed, with a command to run, if one of `packages` is not installed.
    They belong to quorate's optional pip extra `extra`, and `what` names the feature that needs
    them."""
    if sentence := missing(what, extra, packages):
        raise PreconditionFailed(sentence)


def _is_installed(module: str) -> bool:
    try:
        return find_spec(module) is not None
    # For a dotted name, `find_spec` raises if the parent package is missing.
    except ModuleNotFoundError:  # its parent
        return False
