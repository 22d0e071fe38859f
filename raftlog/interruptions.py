"""Recognizes the exceptions that interrupt code from outside, and may so arrive at any line.

A program that embeds quorate runs its signal handlers in the main thread, between any two steps of
whatever that thread is doing. A handler may raise anything: a time limit often raises TimeoutError,
which is an OSError, and looks like the failure of a disk or a socket. So the traceback decides, and
not the type.

Nothing here runs until something is raised.
"""

from __future__ import annotations

import signal
from inspect import getargvalues
from itertools import islice, pairwise
from traceback import walk_tb
from types import FrameType


def is_interruption(error: BaseException) -> bool:
    """Return whether `error` may have been raised at a line that cannot fail by itself."""
    if isinstance(error, MemoryError) or not isinstance(error, Exception):
        return True
    return signal_exception(error) is not None


def signal_exception(error: BaseException) -> BaseException | None:
    """Return the exception of a signal handler that `error` is, has as its cause, or groups."""
    return _find(error, set(), with_contexts=False)


def hidden_signal_exception(
    error: BaseException, earlier: BaseException | None
) -> BaseException | None:
    """Like `signal_exception`, but also find one during whose handling `error` was raised.

    `earlier` is what `sys.exception()` returned before the failed work began. It does not count,
    because a program may well use quorate while it handles the exception of a signal.
    """
    return _find(error, {id(earlier)}, with_contexts=True)


def raise_if_from_signal(error: BaseException) -> None:
    """Raise the signal handler's exception in `error`, if there is one.

    Call this before swallowing an exception in code that may run in the program's main thread.
    """
    interruption = signal_exception(error)
    if interruption is not None:
        raise interruption


def _find(error: BaseException, seen: set[int], *, with_contexts: bool) -> BaseException | None:
    waiting: list[BaseException | None] = [error]
    while waiting:
        candidate = waiting.pop()
        if candidate is None or id(candidate) in seen:
            continue
        seen.add(id(candidate))
        if _is_from_handler(candidate):
            return candidate
        if with_contexts:
            waiting.append(candidate.__context__)
        waiting.append(candidate.__cause__)
        if isinstance(candidate, BaseExceptionGroup):
            waiting += candidate.exceptions
    return None


def _is_from_handler(error: BaseException) -> bool:
    if isinstance(error, KeyboardInterrupt):  # Python's own handler has no frame.
        return True
    # The first frame has caught the exception, and may still run. Reading its variables would copy
    # them, the exception included, and so make a cycle that keeps the frame's buffers alive.
    frames = islice(walk_tb(error.__traceback__), 1, None)
    return any(_is_handler(frame) for frame, _ in frames)


def _is_handler(frame: FrameType) -> bool:
    """Return whether Python has called the function of `frame` to interrupt its caller.

    Python passes a handler the signal's number and the interrupted frame. These arguments also give
    away a handler that has uninstalled itself, or is wrapped, and they tell its run from an
    ordinary call of the same function. A debugger's trace function, which interrupts in the same
    way, gets that frame and the name of an event.
    """
    names, starred, _, variables = getargvalues(frame)
    arguments = [variables.get(name) for name in names]
    if starred is not None and isinstance(variables.get(starred), tuple):
        arguments += variables[starred]
    for first, second in pairwise(arguments):
        if isinstance(second, FrameType) and type(first) is int:
            if second is frame.f_back or _is_installed(frame):
                return True
        elif isinstance(first, FrameType) and first is frame.f_back and type(second) is str:
            return second in ("call", "line", "return", "exception", "opcode")
    # A handler may have deleted its unused arguments.
    has_deleted = any(name not in variables for name in [*names, starred] if name is not None)
    return has_deleted and _is_installed(frame)


def _is_installed(frame: FrameType) -> bool:
    handlers = map(signal.getsignal, signal.valid_signals())
    return any(getattr(handler, "__code__", None) is frame.f_code for handler in handlers)
