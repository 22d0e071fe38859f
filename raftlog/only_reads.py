"""Marks functions as read-only, so that an unexpected exception in them need not end the process.

An exception that passes through a module with critical state, such as the Raft engine, is normally
fatal, because that state may be half changed (see `raftlog.boundary`).

The traceback of a function that is compiled to C shows only its module and its name. So functions
of one module that share a name are all marked or none is, which a test checks.
"""

from collections.abc import Callable

_marked: set[tuple[str, str]] = set()


def only_reads[F: Callable[..., object]](function: F) -> F:
    """Mark `function` as changing no state, so that an unexpected exception in it does not end the
    process, although its module is one in which exceptions are fatal (see `raftlog.boundary`). The
    exception is still fatal if it also passes through unmarked code of such a module.

    Write the decorator directly above the `def`. It adds no cost to a call.
    """
    mark_reads(function.__module__, function.__name__)
    return function


def mark_reads(module: str, *functions: str) -> None:
    """Mark these functions of `module` as changing no state, so that an unexpected exception in
    them need not end the process. Modules that are compiled to C call this instead of using the
    decorator `only_reads`, which would make their calls slow."""
    _marked.update([(module, function) for function in functions])


def is_marked(module: str, function: str) -> bool:
    """Return whether the function of this name in `module` is marked as read-only."""
    return (module, function) in _marked
