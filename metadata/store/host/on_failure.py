"""Calls a program's `on_failure` when its member has ended for good.

| API      | An `async def` runs   | `sys.exit` in the callback         |
|----------|-----------------------|------------------------------------|
| trio     | in a task of its own  | is raised from the block of `open` |
| asyncio  | on the program's loop | is raised on the program's loop    |
| blocking | never: it is refused  | ends the process after FINISH_S    |

The part for asyncio is in `metadata.aio`, so that other programs need not import asyncio.
"""

import os
import sys
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from contextvars import copy_context
from inspect import iscoroutine, iscoroutinefunction
from typing import Final, NoReturn

import trio

from metadata.store.arguments import wrong_type
from metadata.store.errors import Closed
from raftlog import log_writer
from raftlog.interruptions import raise_if_from_signal, signal_exception
from raftlog.logs import get_logger

log = get_logger()

OnFailure = Callable[[Closed], object]
FINISH_S: Final = 5.0
"""How long the block of `open` waits at its end for an `async def`, which the program's exit would
cancel. There is a limit because the callback may in turn wait for that block. A program without
an event loop gets as long to end by itself after `sys.exit`."""
_NO_LOOP: Final = "a plain function, because quorate.store.blocking has no loop for an `async def`"


@contextmanager
def guarded(on_exit: Callable[[SystemExit], object]) -> Iterator[None]:
    """Log an exception of the program's callback, and pass its `sys.exit` to `on_exit`."""
    try:
        yield
    except SystemExit as request:
        on_exit(request)
    except Exception as error:
        raise_if_from_signal(error)
        log.exception("the store's on_failure has failed")


@asynccontextmanager
async def on_trio(callback: OnFailure | None) -> AsyncIterator[OnFailure]:
    """Yield a function that starts `callback`, and neither waits nor raises."""
    exits: list[SystemExit] = []
    finished: trio.Event | None = None
    context = copy_context()

    async def finish(rest: Awaitable[object], done: trio.Event) -> None:
        with guarded(exits.append):
            await rest
        done.set()

    def start(error: Closed) -> None:
        nonlocal finished
        with guarded(exits.append):
            if callback is not None and iscoroutine(rest := callback(error)):
                finished = trio.Event()
                trio.lowlevel.spawn_system_task(finish, rest, finished, context=context)

    is_interrupted = False
    try:
        yield start
    except BaseException as error:
        is_interrupted = signal_exception(error) is not None
        raise
    finally:
        if finished is not None:
            with trio.move_on_after(FINISH_S, shield=True):
                await finished.wait()
        if exits and not is_interrupted:  # The exit code of the program's own handler goes first.
            raise exits[0]


def without_loop(callback: OnFailure) -> OnFailure:
    """Adapt the callback of a program that has no event loop. Raises TypeError for `async def`."""
    if iscoroutinefunction(callback) or iscoroutinefunction(type(callback).__call__):
        raise wrong_type("on_failure", _NO_LOOP, callback)

    def call(error: Closed) -> None:
        with guarded(_end_process_later):
            if iscoroutine(rest := callback(error)):  # from a lambda, which shows it only now
                rest.close()
                raise wrong_type("on_failure", _NO_LOOP, rest)

    return call


def _end_process_later(request: SystemExit) -> None:
    """End the process unless it ends by itself first.

    `os._exit` skips `finally` and `atexit`, and loses what files have buffered. A program that uses
    the store now gets Closed, and needs time for that cleanup.
    """
    timer = threading.Timer(FINISH_S, _end_process, [request])
    timer.daemon = True
    timer.start()


def _end_process(request: SystemExit) -> NoReturn:
    """Exit with the code and the message of `sys.exit`, which itself only ends the thread."""
    code = 0 if request.code is None else request.code
    if not isinstance(code, int):
        with suppress(Exception):
            sys.stderr.write(f"{code}\n")
        code = 1
    for stream in (sys.stdout, sys.stderr):
        with suppress(Exception):
            stream.flush()
    log_writer.flush()
    os._exit(code)
