"""Runs blocking calls into native libraries, such as librdkafka, on background threads, so that the
calling thread can still be interrupted with Ctrl-C."""

import threading
from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from concurrent.futures import Future

CHECK_S = 0.1


def run_in_background[Value](call: Callable[[], Value], check: Callable[[], object]) -> Value:
    """Run `call` on a separate thread, so that Ctrl-C does not wait for its end; returns its
    result.

    `check` is called repeatedly, and ends the wait by raising. `call` continues in the background
    then, so nothing that it uses may be closed before the process ends.
    """
    from concurrent.futures import wait

    future = started(call)
    while not wait([future], CHECK_S).done:
        check()
    return future.result()


def started[Value](call: Callable[[], Value]) -> Future[Value]:
    """Start `call` on a daemon thread, which does not delay the exit, and return its future."""
    from concurrent.futures import Future

    future: Future[Value] = Future()

    def run() -> None:
        try:
            future.set_result(call())
        except BaseException as error:  # re-raised in the caller
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future
