"""Leads the names below `quorate` to our packages, unless the user's modules hide those."""

import os
import sys
from importlib import import_module
from importlib.abc import Loader
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import ModuleType

from _quorate import ROOT

MODULES = {"store": "metadata", "suite": "jepsen.adapter", "testbroker": "partitions.testbroker"}
MEMBERS = {
    "bad_day": "partitions.testbroker",
    "kafka_broker": "partitions.testbroker",
    "read_table": "partitions.clients.tools.tables.read_table",
    "AuthenticationFailed": "partitions.clients.tools.errors",
    "ClusterUnavailable": "partitions.clients.tools.errors",
    "Denied": "partitions.clients.tools.errors",
    "Differs": "partitions.clients.tools.errors",
    "Failed": "partitions.clients.tools.errors",
    "Invalid": "partitions.clients.tools.errors",
    "NotFound": "partitions.clients.tools.errors",
    "TimedOut": "partitions.clients.tools.errors",
    "Unreachable": "partitions.clients.tools.errors",
    "SampleTooSmall": "partitions.clients.tools.tables.options",
    "UnreadableRecord": "partitions.clients.tools.tables.options",
}
LAYERS = ("cli", "jepsen", "partitions", "metadata", "raftlog")
"""Each package needs those after it."""


def attribute(name: str) -> object:
    """The value of `quorate.<name>`."""
    if name == "__version__":
        from importlib.metadata import version

        return version("quorate") if _hiding("raftlog") else import_module("raftlog").__version__
    if name in MODULES:
        return import_module(f"quorate.{name}")
    if name in MEMBERS:
        return getattr(_own(MEMBERS[name], f"quorate.{name}"), name)
    raise AttributeError(f"module 'quorate' has no attribute {name!r}", name=name)


def _hiding(package: str) -> str | None:
    """The path of the user's module of this name, if there is one."""
    spec = find_spec(package)
    if spec is None:  # Python has not read quorate.pth, as after `pip install --target`.
        sys.path.append(ROOT)
        return None
    path = spec.origin or next(iter(spec.submodule_search_locations or ()), package)
    # A program in the root of a checkout finds that copy of our packages, and not ROOT.
    root = path.removesuffix(os.path.join(package, "__init__.py"))
    is_ours = os.path.isfile(os.path.join(root, "raftlog", "launcher", "run.py"))
    return None if is_ours else path


def _own(module: str, alias: str) -> ModuleType:
    if module == MODULES["testbroker"]:  # It imports none of our packages by name.
        return import_module(f"_quorate.{module}" if _hiding("partitions") else module)
    for package in LAYERS[LAYERS.index(module.partition(".")[0]) :]:
        if path := _hiding(package):
            raise ImportError(
                f"{alias} needs quorate's package `{package}`, which your {path} hides: rename "
                "yours, or move it into a package of your own"
            )
    return import_module(module)


def _meant(alias: str) -> str | None:
    top, name, *rest = [*alias.split("."), ""]
    return ".".join([MODULES[name], *rest[:-1]]) if top == "quorate" and name in MODULES else None


class _Importer:
    """Without it, `import quorate.store.aio` would run that module a second time."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        meant = _meant(name)
        return None if meant is None else ModuleSpec(name, _Loader(meant))


class _Loader(Loader):
    def __init__(self, meant: str) -> None:
        self._meant = meant

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = _own(self._meant, module.__name__)


def install() -> None:
    """Let `import` statements find the aliases too."""
    sys.meta_path.insert(0, _Importer())
