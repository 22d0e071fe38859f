"""Limits the time of blocking calls into code that the suite does not control."""

import os
import signal
import socket
import sys
import threading
import time
import warnings
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, wait
from concurrent.futures.thread import _threads_queues
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import Final, NoReturn

from jepsen.clients.client import Unsuitable

GRACE_S: Final = 10.0
"""The time that a call gets to end after it was interrupted."""
CRASH: Final = 255
INTERRUPTED: Final = 130
_EXPIRY: Final = signal.SIGURG
"""A signal that is ignored by default. An adapter may use SIGALRM for its own timeouts."""


class Overdue(Unsuitable):
    """A call into an adapter has not returned in time."""

    def __init__(self, what: str, seconds: float) -> None:
        super().__init__(f"the adapter's {what} did not return within {seconds:g} s")


class _Expired(BaseException):
    """Interrupts a call. Like KeyboardInterrupt, it passes a retry loop's `except Exception`."""


def in_thread[T](what: str, seconds: float, call: Callable[[], T]) -> T:
    """Make a call in a new thread, and wait for it. Raise Overdue if it has to be abandoned."""
    result = Future[T]()

    def run() -> None:
        try:
            result.set_result(call())
        except BaseException as error:
            result.set_exception(error)

    threading.Thread(target=run, name=what, daemon=True).start()
    if not wait([result], seconds).done:
        raise Overdue(what, seconds)
    return result.result()


def in_main_thread[T](
    what: str,
    seconds: float,
    call: Callable[[], T],
    before_exit: Callable[[Overdue], int] = lambda error: CRASH,
) -> T:
    """Make a call here, and interrupt it with Overdue if it takes too long.

    An adapter's `start` and `stop` may need the main thread, to handle signals or to share a
    connection. A call that ignores the interruption or Ctrl-C, as a C library may, can only
    be ended with the process. Another thread then calls `before_exit` for the exit code, and the
    reaper kills the nodes.
    """
    if threading.current_thread() is not threading.main_thread():
        return in_thread(what, seconds, call)
    overdue = Overdue(what, seconds)
    is_late = threading.Event()
    has_ended = threading.Event()

    def interrupt(*_: object) -> None:
        if is_late.is_set() and not has_ended.is_set():
            raise _Expired

    def watch(signals: socket.socket) -> None:
        is_ctrl_c = _wait_for_ctrl_c(signals, seconds)
        if not is_ctrl_c and not has_ended.is_set():
            is_late.set()
            signal.pthread_kill(main_thread, _EXPIRY)
        if not has_ended.wait(GRACE_S):
            code = INTERRUPTED if is_ctrl_c else CRASH
            try:
                sys.stderr.write(f"quorate: the adapter's {what} hangs, and ignores signals\n")
                if not is_ctrl_c:
                    code = before_exit(overdue)
            finally:
                _exit(code)

    main_thread = threading.get_ident()
    try:
        with _watching_signals(watch, interrupt):
            try:
                return call()
            finally:
                has_ended.set()
    except _Expired:
        raise overdue from None


@contextmanager
def _watching_signals(
    watch: Callable[[socket.socket], None], on_expiry: Callable[..., None]
) -> Iterator[None]:
    """Run `watch` in a thread, with a socket that gets the number of each signal during the block.

    Unlike Python's handlers, that also works while the main thread is in a C library.
    """
    # An adapter may call `trio.run`, which borrows the wakeup descriptor, and warns of that.
    warnings.filterwarnings("ignore", "It looks like Trio's signal handling", RuntimeWarning)
    reader, writer = socket.socketpair()
    with reader, writer, ExitStack() as stack:
        writer.setblocking(False)
        stack.callback(signal.signal, _EXPIRY, signal.signal(_EXPIRY, on_expiry) or signal.SIG_DFL)
        stack.callback(signal.set_wakeup_fd, signal.set_wakeup_fd(writer.fileno()))
        os.register_at_fork(after_in_child=partial(_stop_reporting_signals, writer))
        watcher = threading.Thread(target=watch, args=[reader], daemon=True)
        watcher.start()
        stack.callback(watcher.join)
        stack.callback(writer.shutdown, socket.SHUT_WR)
        yield


def _stop_reporting_signals(writer: socket.socket) -> None:
    """Keep the signals of a forked child from counting as its parent's Ctrl-C."""
    if writer.fileno() >= 0:
        signal.set_wakeup_fd(-1)
        writer.close()


def _wait_for_ctrl_c(signals: socket.socket, seconds: float) -> bool:
    """Return True at SIGINT or SIGTERM, and False when the time is over or the socket is closed."""
    deadline = time.monotonic() + seconds
    with suppress(TimeoutError):
        while (left_s := deadline - time.monotonic()) > 0:
            signals.settimeout(min(left_s, threading.TIMEOUT_MAX))
            if not (number := signals.recv(1)):
                break
            if number[0] in (signal.SIGINT, signal.SIGTERM):
                return True
    return False


def limit_exit(code: int, threads: Iterable[threading.Thread]) -> None:
    """Keep Python from waiting for ever, at its exit, for these threads that an adapter has left.

    It also waits for the daemon threads of a ThreadPoolExecutor, and does so before the main thread
    ends and before `atexit`. No public name tells of either.
    """
    awaited = [each for each in threads if not each.daemon or each in _threads_queues]
    is_exiting = threading.Event()

    def watch() -> None:
        is_exiting.wait()
        time.sleep(GRACE_S)
        if any(each.is_alive() for each in awaited):
            try:
                sys.stderr.write("quorate: exiting, although threads of the adapter still run\n")
            finally:
                _exit(code)

    if awaited:
        threading._register_atexit(is_exiting.set)  # type: ignore[attr-defined]
        threading.Thread(target=watch, daemon=True).start()


def _exit(code: int) -> NoReturn:
    try:
        sys.stdout.flush()
    finally:
        os._exit(code)
