"""Recognizes the exceptions that interrupt code from outside, and may so arrive at any line.

A program that embeds quorate runs its signal handlers in the main thread, between any two steps of
whatever that thread is doing. A handler may raise anything: a time limit often raises TimeoutError,
which is an OSError, and looks like the failure of a disk or a socket. So the traceback decides, and
not the type.

Nothing here runs until something is raised. And nothing may run the program's code, which could
raise in turn: even `isinstance` does, for example with a dead `weakref.proxy`.
"""

import _signal  # type: ignore[import-not-found]
import re
from dis import get_instructions
from functools import partial
from inspect import CO_OPTIMIZED, getargvalues, getattr_static
from itertools import islice, pairwise
from threading import get_ident, main_thread
from traceback import walk_tb
from types import BuiltinFunctionType, CodeType, FrameType, FunctionType, MethodType
from typing import Any, Final

_FRAME_SOURCES: Final = frozenset(["_getframe", "currentframe", "f_back", "frame", "tb_frame"])
"""The functions and attributes by which code gets its own frame, and so can pass that on."""
_TRACE_EVENTS: Final = ("call", "line", "return", "exception", "opcode")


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

    Python passes a handler the signal's number and the interrupted frame, but any function may have
    such arguments. So they count only if the function is installed, if it uses `signal` itself,
    or if its caller does not look up frames, and so has none to pass.
    """
    code, caller = frame.f_code, frame.f_back
    if caller is None or not code.co_flags & CO_OPTIMIZED:
        return False  # The variables of a class or module may be in any mapping.
    is_main_thread = get_ident() == main_thread().ident
    is_installed = is_main_thread and _is_installed(code)
    arguments = _arguments(frame)
    if not any(value is caller for _, value in arguments):
        # This is an ordinary call, unless the handler has overwritten the frame.
        return is_installed and not _assigned_names(code).isdisjoint(name for name, _ in arguments)
    if is_installed:
        return True
    may_have_uninstalled_itself = "signal" in code.co_names
    if _FRAME_SOURCES.intersection(caller.f_code.co_names) and not may_have_uninstalled_itself:
        return False
    assigned = _assigned_names(code)
    for (first_name, first), (second_name, second) in pairwise(arguments):
        if second is caller and (type(first) is int or first_name in assigned):
            return is_main_thread and second_name not in assigned
        if first is caller and type(second) is str:  # A debugger interrupts in the same way.
            return second in _TRACE_EVENTS
    return False


def _arguments(frame: FrameType) -> list[tuple[str, object]]:
    """Return the names and current values of the arguments, with each item of `*args`."""
    names, starred, _, variables = getargvalues(frame)
    arguments = [(name, variables.get(name)) for name in names]
    if starred is not None:
        rest = variables.get(starred)
        items = rest if type(rest) is tuple and rest else [None]
        arguments += [(starred, item) for item in items]
    return arguments


def _assigned_names(code: CodeType) -> set[str]:
    """Return the local variables that `code` assigns or deletes anywhere."""
    names = set()
    for instruction in get_instructions(code):
        # Since Python 3.13, one instruction may do two things, as STORE_FAST_LOAD_FAST does.
        operations = re.findall("[A-Z]+_(?:FAST|DEREF)", instruction.opname)
        operands = instruction.argval if len(operations) > 1 else [instruction.argval]
        for operation, name in zip(operations, operands, strict=False):
            if operation.startswith(("STORE", "DELETE")):
                names.add(name)
    return names


def _is_installed(code: CodeType) -> bool:
    # `signal.getsignal` would call the handler's `__hash__`, `__eq__` and `__repr__`.
    for handler in filter(callable, map(_signal.getsignal, range(1, _signal.NSIG))):
        function: Any = handler.func if type(handler) is partial else handler
        if type(function) is MethodType:
            function = function.__func__
        if type(function) not in (FunctionType, BuiltinFunctionType):
            function = getattr_static(type(function), "__call__")
        if type(function) is FunctionType and function.__code__ is code:
            return True
    return False
