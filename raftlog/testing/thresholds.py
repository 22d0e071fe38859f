"""Finds the declarations of `raftlog.thresholds`, and gives them other values for a while.

They are read from the source, so production keeps no registry, and compiled modules need no frames.
"""

from __future__ import annotations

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
    """One declaration."""

    module: str
    name: str
    tiny: tuple[int, ...]
    importers: tuple[str, ...]
    """The modules that have a copy under the same name."""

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
    """All thresholds of these packages."""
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
    """Tiny values for about this share of them. A new threshold changes the draw of no other."""
    randoms = {each: Random(f"{each}/{seed}") for each in thresholds}
    return {each: own.choice(each.tiny) for each, own in randoms.items() if own.random() < share}


@contextmanager
def replaced(values: Mapping[Threshold, int]) -> Iterator[None]:
    """Use these values in the whole process."""
    # A module that was imported in between would keep a tiny value for good.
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
