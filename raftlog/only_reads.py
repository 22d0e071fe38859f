"""Marks the functions of protected modules that change nothing (`raftlog.boundary`).

A compiled function's frame tells only its module and its name. So functions of one module that
share a name are all marked or none is, which a test checks.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

F = TypeVar("F", bound=Callable[..., object])

_marked: set[tuple[str, str]] = set()


def only_reads(function: F) -> F:
    """An exception that passes through this function does not end the process, unless it passes
    through an unmarked one too. Write it directly above the `def`. It adds nothing to a call."""
    mark_reads(function.__module__, function.__name__)
    return function


def mark_reads(module: str, *functions: str) -> None:
    """Compiled modules call this in place of the decorator, which would make their calls slow."""
    _marked.update([(module, function) for function in functions])


def is_marked(module: str, function: str) -> bool:
    """Does the function of this name only read?"""
    return (module, function) in _marked
