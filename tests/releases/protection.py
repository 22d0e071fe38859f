"""The code that `Boundary.protect` covers. It names modules, so moved code would lose that."""

import ast
import pkgutil
import re
from collections.abc import Iterable

from tests.releases import ROOT
from tests.releases.spellings import sources

RECORD = ROOT / "tests/releases/protected.txt"
"""The classes and functions of protected modules whose names no other module has."""

Modules = Iterable[tuple[str, str]]


def protected_modules(modules: Modules) -> list[str]:
    """The arguments of all calls of `protect`."""
    return [
        each.value
        if isinstance(each, ast.Constant)
        else pkgutil.resolve_name(f"{module}:{ast.unparse(each)}")
        for module, text in modules
        if ".protect(" in text
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.Call) and getattr(node.func, "attr", "") == "protect"
        for each in node.args
    ]


def _homes(modules: Modules | None) -> dict[str, dict[str, bool]]:
    """For each class and function: the modules that define one so named, and if it is protected."""
    modules = list(modules or sources())
    prefixes = tuple(f"{each}." for each in protected_modules(modules))
    homes: dict[str, dict[str, bool]] = {}
    for module, text in modules:
        for name in re.findall(r"^(?:class|def|async def) _?(\w+)", text, re.MULTILINE):
            homes.setdefault(name, {})[module] = f"{module}.".startswith(prefixes)
    return homes


def left(names: Iterable[str], modules: Modules | None = None) -> list[str]:
    """A sentence for each of these that still exists, but only without protection."""
    homes = _homes(modules)
    return [
        f"{name} was protected, and is now in {', '.join(homes[name])}"
        for name in names
        if name in homes and not any(homes[name].values())
    ]


def read() -> list[str]:
    return RECORD.read_text(encoding="utf-8").split()


def write() -> None:
    names = sorted(name for name, homes in _homes(None).items() if all(homes.values()))
    RECORD.write_text("".join(f"{name}\n" for name in names), encoding="utf-8")
