"""Imports a package's public names lazily, on first use (PEP 562).

Importing any module of a package runs the package's `__init__`. With lazy names, code that only
needs an error class does not import the engine, so that `quorate dev` starts its brokers sooner.
"""

from collections.abc import Callable, Collection
from importlib import import_module


def from_modules(package: str, modules: str, names: Collection[str]) -> Callable[[str], object]:
    """Return a `__getattr__` for `package` that imports the public `names` on first use. It looks
    for each in `modules`, a space-separated list of submodules, in order."""

    def find(name: str) -> object:
        if name in names:
            for module in modules.split():
                home = import_module(f"{package}.{module}")
                if hasattr(home, name):
                    return getattr(home, name)
        raise AttributeError(f"module {package!r} has no attribute {name!r}")

    return find
