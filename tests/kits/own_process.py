"""For tests that measure a whole process: its memory, or the objects of its garbage collector.

In pytest's process, they would also count the threads and the garbage of earlier tests.
"""

from contextlib import ExitStack
from functools import cache, wraps
from importlib import import_module

import pytest

from raftlog import launcher

_running = ExitStack()


def in_own_process(function):
    """Call a function in a new interpreter, which only such functions of its module share. It gets
    plain arguments, and no fixtures."""

    @wraps(function)
    def call(*args, **kwargs):
        where = function.__module__, function.__name__
        return _pool().apply_async(_call, (*where, args, kwargs)).get(300)

    return call


def end() -> None:
    """End the process, after the last test of a module."""
    _pool.cache_clear()
    _running.close()


@cache
def _pool():
    return _running.enter_context(launcher.pool(1))


def _call(module, name, args, kwargs):
    try:
        return getattr(import_module(module), name).__wrapped__(*args, **kwargs)
    except pytest.fail.Exception as failure:  # a pool only passes on ordinary exceptions
        raise AssertionError(str(failure)) from failure
