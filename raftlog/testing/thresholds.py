"""Finds the constants that are declared with `raftlog.thresholds`, and replaces them with tiny
values during a test.

The declarations are read from the source text. So production keeps no registry of them, and
compiled modules need no stack frames to tell where they are.
"""

import ast
import re
from collections.abc import Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from functools import cache
from importlib import import_module
from pathlib import Path
from random import Random
from typing import Final, NamedTuple

_DECLARATION: Final = re.compile(r"\n(\w+) = threshold\([^=]+tiny=(\([^)]*\))")
_IMPORT: Final = re.compile(r"\nfrom (\S+) import (\([^)]*\)|.*)")


class Threshold(NamedTuple):
    """A constant that is declared with `threshold(...)`, and the tiny values that a test may give
    it."""

    module: str
    name: str
    tiny: tuple[int, ...]
    importers: tuple[str, ...]
    """The modules that import the constant by name, which an override must patch too."""

    def __str__(self) -> str:
        return f"{self.module}.{self.name}"


def sources(*packages: str) -> Iterator[tuple[str, str]]:
    """The name and the text of each module of these packages."""
    for package in packages:
        root = Path(str(import_module(package).__file__)).parent
        for path in sorted(root.rglob("*.py")):
            name = ".".join([package, *path.relative_to(root).with_suffix("").parts])
            yield name.removesuffix(".__init__"), path.read_text(encoding="utf-8")


@cache
def declared(*packages: str) -> tuple[Threshold, ...]:
    """Return all constants that these packages declare with `threshold(...)`."""
    found: list[tuple[str, str, tuple[int, ...]]] = []
    imports: dict[tuple[str, str], list[str]] = {}
    for module, text in sources(*packages):
        found += [(module, n, ast.literal_eval(tiny)) for n, tiny in _DECLARATION.findall(text)]
        for origin, names in _IMPORT.findall(text):
            for name in re.findall(r"\w+", names):
                imports.setdefault((origin, name), []).append(module)

    def importers(module: str, name: str) -> Iterator[str]:
        for each in imports.get((module, name), ()):
            yield each
            yield from importers(each, name)

    return tuple(Threshold(m, name, tiny, tuple(importers(m, name))) for m, name, tiny in found)


def draw(thresholds: Iterable[Threshold], seed: int, share: float) -> dict[Threshold, int]:
    """Choose about `share` of the `thresholds` (constants that limit sizes or counts) at random,
    and return a tiny test value for each.

    Each threshold has its own random numbers, so adding one does not change what the others get.
    """
    randoms = {each: Random(f"{each}/{seed}") for each in thresholds}
    return {each: own.choice(each.tiny) for each, own in randoms.items() if own.random() < share}


@contextmanager
def replaced(values: Mapping[Threshold, int]) -> Iterator[None]:
    """Override module constants that limit sizes or counts with the given `values`, in the whole
    process, until the `with` block ends."""
    # Import all modules before changing any value: a module that was imported in between would keep
    # a tiny value for good.
    places = [
        (import_module(module), each.name, value)
        for each, value in values.items()
        for module in (each.module, *each.importers)
    ]
    with ExitStack() as stack:
        for module, name, value in places:
            stack.callback(setattr, module, name, getattr(module, name))
            setattr(module, name, value)
        yield
