"""Notices that a program's `with` statement has ended, even if `__exit__` never ran.

A signal handler can raise an exception on the last line of `__enter__`, or on the first line of
`__exit__`. No `try` can cover these, and the lock of that statement would be held for ever. Waiting
for the garbage collection of the context manager is not enough, because a program may keep the
exception, whose traceback refers to it.

Python looks up `__exit__` before it calls `__enter__`, and keeps that bound method on its stack
until the statement ends, in whichever way. Nothing else refers to it, not even a traceback. So a
weak reference to it is alive for exactly as long as the body may still run.

The reference has no callback, which a signal could interrupt too. Whoever renews a lease checks it.
"""

import sys
from collections.abc import Callable
from opcode import opname
from types import MethodType
from typing import Any, Final
from weakref import ref

_WITH_INSTRUCTION: Final = "LOAD_SPECIAL"
"""The instruction by which a `with` statement looks up `__exit__`."""


class Statement:
    """Tells any thread whether the `with` statement of one context manager has ended."""

    def __init__(self) -> None:
        self._exit: Callable[[], object] = lambda: None
        self._alive: Callable[[], object] = lambda: True

    def note_exit(self, method: object) -> None:
        """Note the bound `__exit__` or `__aexit__` that a `with` statement has just looked up."""
        self._exit = ref(method)

    def begin(self, manager: object) -> None:
        """Note that `manager` is being entered.

        If that is not done by a `with` statement, but for example by an `ExitStack`, it counts as
        entered for as long as it exists.
        """
        self._alive = ref(self._exit() or manager)

    @property
    def has_ended(self) -> bool:
        """Return whether the statement was entered, and its body can no longer run."""
        return self._alive() is None


class NotedExit:
    """Decorates `__exit__` or `__aexit__`, and shows a `with`'s lookup to the object's `statement`.

    Any other lookup says nothing about the body: a helper may enter, and drop the method.
    """

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function = function

    def __get__(self, manager: Any, owner: object = None) -> Callable[..., Any]:
        if manager is None:
            return self._function
        method = MethodType(self._function, manager)
        caller = sys._getframe().f_back
        if caller and opname[caller.f_code.co_code[caller.f_lasti]] == _WITH_INSTRUCTION:
            manager.statement.note_exit(method)
        return method
