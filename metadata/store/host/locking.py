"""Takes locks in the program's thread, where a signal handler may raise an exception.

Python 3.14 may run a handler after a `with` statement has taken a lock, and before its body begins.
If the handler raises, the lock is never released (python/cpython issue 148874), and the member's
thread would wait for it for ever. A reentrant lock knows its owner, so it can be released then.
"""

from _thread import RLock
from collections.abc import Callable

import trio


def call_locked[*Arguments, T](
    lock: RLock, work: Callable[[*Arguments], T], *arguments: *Arguments
) -> T:
    """Call `work` with `lock` held. After an exception, this thread no longer holds it."""
    try:
        with lock:
            return work(*arguments)
    except BaseException:
        _release_if_held(lock)
        raise


def call_soon(token: trio.lowlevel.TrioToken, callback: Callable[[], object]) -> bool:
    """Schedule `callback` in the event loop of `token`. Return False if that loop has ended."""
    try:
        token.run_sync_soon(callback)
    except trio.RunFinishedError:
        return False
    except BaseException:
        _release_if_held(token._reentry_queue.lock)  # trio takes it with a `with` statement
        raise
    return True


def _release_if_held(lock: RLock) -> None:
    if lock._is_owned():  # type: ignore[attr-defined]
        lock.release()
