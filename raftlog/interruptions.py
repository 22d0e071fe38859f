"""Recognizes the exceptions that interrupt code from outside, and may so arrive at any line.

A program that embeds quorate runs its signal handlers in the main thread, between any two steps of
whatever that thread is doing. A handler may raise anything: a time limit often raises TimeoutError,
which is an OSError, and looks like the failure of a disk or a socket. So the traceback decides, and
not the type.

Nothing here runs until something is raised. And nothing may run the program's code, which could
raise in turn: even `isinstance` does, for example with a dead `weakref.proxy`.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
from inspect import CO_OPTIMIZED, getargvalues
from itertools import islice, pairwise
from traceback import walk_tb
from types import FrameType, FunctionType, MethodType
from typing import Any


def is_interruption(error: BaseException) -> bool:
    """Return whether `error` may have been raised at a line that cannot fail by itself."""
    if issubclass(type(error), MemoryError) or not issubclass(type(error), Exception):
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
            waiting.append(_field(candidate, "__context__"))
        waiting.append(_field(candidate, "__cause__"))
        if issubclass(type(candidate), BaseExceptionGroup):
            waiting += _field(candidate, "exceptions", BaseExceptionGroup)
    return None


def _field(error: BaseException, name: str, base: type = BaseException) -> Any:
    """Read a field of the built-in class `base`, whatever the class of `error` overrides."""
    return vars(base)[name].__get__(error)


def _is_from_handler(error: BaseException) -> bool:
    if issubclass(type(error), KeyboardInterrupt):  # Python's own handler has no frame.
        return True
    # The first frame has caught the exception, and may still run. Reading its variables would copy
    # them, the exception included, and so make a cycle that keeps the frame's buffers alive.
    frames = islice(walk_tb(_field(error, "__traceback__")), 1, None)
    return any(_is_handler(frame) for frame, _ in frames)


def _is_handler(frame: FrameType) -> bool:
    """Return whether Python has called the function of `frame` to interrupt its caller.

    Python passes a handler the signal's number and the interrupted frame. These arguments also give
    away a handler that has uninstalled itself, or is wrapped, and they tell its run from an
    ordinary call of the same function. A debugger's trace function, which interrupts in the same
    way, gets that frame and the name of an event.
    """
    if not frame.f_code.co_flags & CO_OPTIMIZED:
        return False  # The body of a class or module, whose variables may be in any mapping.
    names, starred, _, variables = getargvalues(frame)
    arguments = [variables.get(name) for name in names]
    if starred is not None and type(variables.get(starred)) is tuple:
        arguments += variables[starred]
    for first, second in pairwise(arguments):
        if type(second) is FrameType and type(first) is int:
            if second is frame.f_back or _is_installed(frame):
                return True
        elif type(first) is FrameType and first is frame.f_back and type(second) is str:
            return second in ("call", "line", "return", "exception", "opcode")
    # A handler may have deleted its unused arguments.
    has_deleted = any(name not in variables for name in [*names, starred] if name is not None)
    return has_deleted and _is_installed(frame)


def _is_installed(frame: FrameType) -> bool:
    # `signal.getsignal` would call the handler's `__hash__`, `__eq__` and `__repr__`.
    for handler in map(_signal.getsignal, _signal.valid_signals()):
        function = handler.__func__ if type(handler) is MethodType else handler
        if type(function) is FunctionType and function.__code__ is frame.f_code:
            return True
    return False
