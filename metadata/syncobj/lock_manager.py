"""PySyncObj's `ReplLockManager`, made safe against timeouts and a changed `autoUnlockTime`.

The replicated object is PySyncObj's own, so the log has only the calls that it always had.
"""

import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from pysyncobj import batteries
from pysyncobj.config import FAIL_REASON

from metadata.store.arguments import wrong_type
from metadata.store.host.locking import call_locked
from metadata.syncobj.host import OnDone
from raftlog.interruptions import raise_if_from_signal


@dataclass(eq=False)
class _Claim:
    """What this process knows about a lock, while its calls about that lock are not all settled."""

    is_held: bool
    """Whether the program has been given the lock, and has not released it."""
    calls: set[object] = field(default_factory=set)
    """The calls of `tryAcquire` and `release` that still wait for their results."""
    is_in_doubt: bool = False
    """Whether a call has ended without a result, so that the lock may be held by accident."""


class ReplLockManager(batteries.ReplLockManager):  # type: ignore[misc]
    """Replicated locks, which are renewed for as long as their holder's process runs.

    A `tryAcquire` that has failed or timed out holds nothing. The `autoUnlockTime` of the cluster's
    first start applies, also if a later release of the program passes another.
    """

    def __init__(self, autoUnlockTime: float, selfID: str | None = None) -> None:
        self.__claims: dict[Any, _Claim] = {}
        self.__lock = threading.RLock()
        """Protects the claims, and keeps a new attempt behind the release of an earlier one."""
        super().__init__(autoUnlockTime, selfID)

    # PySyncObj's class has the same name, so this replaces its private copy of the time.
    @property
    def __autoUnlockTime(self) -> float:
        """Return the time after which locks really expire, by which they must be renewed."""
        seconds: float = self._consumer()._ReplLockManagerImpl__autoUnlockTime
        return seconds

    @__autoUnlockTime.setter
    def __autoUnlockTime(self, seconds: float) -> None:
        """Do nothing, since the replicated object is given the time too."""

    def tryAcquire(
        self,
        lockID: Any,
        callback: OnDone | None = None,
        sync: bool = False,
        timeout: float | None = None,
    ) -> bool | None:
        """Try to acquire a lock. The result, or the callback's, is False if another process has it.

        After an error, the lock is released again, unless this process has held it before.
        """
        return self.__call(super().tryAcquire, lockID, callback, sync, timeout)

    def isAcquired(self, lockID: Any) -> bool:
        """Return whether this process holds a lock, by this member's state."""
        claim = self.__claims.get(lockID)
        return (claim is None or claim.is_held) and bool(super().isAcquired(lockID))

    def release(
        self,
        lockID: Any,
        callback: OnDone | None = None,
        sync: bool = False,
        timeout: float | None = None,
    ) -> None:
        """Release a lock, if this process holds it."""
        self.__call(super().release, lockID, callback, sync, timeout, releases=True)

    def __call(
        self,
        method: Callable[..., bool | None],
        name: Any,
        callback: OnDone | None,
        sync: bool,
        timeout: float | None,
        releases: bool = False,
    ) -> bool | None:
        """Call PySyncObj's `tryAcquire` or `release`, and keep the lock's claim up to date."""

        def answered(result: Any, reason: int) -> None:
            end(reason == FAIL_REASON.SUCCESS, result)
            if callback is not None:
                callback(result, reason)

        def end(is_answered: bool, result: bool | None) -> None:
            call_locked(self.__lock, self.__end, name, call, is_answered, result)

        if callback is not None and not callable(callback):
            raise wrong_type("callback", "a function", callback)
        call = object()
        try:
            call_locked(self.__lock, self.__begin, name, call, releases)
            if callback is not None or not sync:
                return method(name, callback=answered, timeout=timeout)
            result = method(name, sync=True, timeout=timeout)
            end(True, result)
        except BaseException:
            end(False, None)
            raise
        return result

    def __begin(self, name: Any, call: object, releases: bool) -> None:
        claim = self.__claims.setdefault(name, _Claim(self.isAcquired(name)))
        claim.calls.add(call)
        if releases:
            claim.is_held = False

    def __end(self, name: Any, call: object, is_answered: bool, acquired: bool | None) -> None:
        claim = self.__claims.get(name)
        if claim is None or call not in claim.calls:  # A signal has interrupted this call.
            return
        claim.calls.remove(call)
        claim.is_held |= bool(acquired)
        # PySyncObj reports a late success as a failure, and its release may not be applied yet.
        if not is_answered or (not claim.is_held and super().isAcquired(name)):
            claim.is_in_doubt = True
        self.__settle(name)

    def __settle(self, name: Any) -> None:
        """Forget a claim without open calls. First release what it may hold by accident."""
        claim = self.__claims.get(name)
        if claim is None or claim.calls:
            return
        if claim.is_held or not claim.is_in_doubt:
            del self.__claims[name]
            return
        # A new object, so that the answer to an earlier release does not count for this one.
        claim = self.__claims[name] = _Claim(False, is_in_doubt=True)

        def released(result: object, reason: int) -> None:
            call_locked(self.__lock, self.__released, name, claim, reason)

        try:
            super().release(name, released)
        except Exception as error:  # The name is invalid, or the member has been destroyed.
            raise_if_from_signal(error)
            del self.__claims[name]

    def __released(self, name: Any, claim: _Claim, reason: int) -> None:
        program = self._consumer()._syncObj
        if self.__claims.get(name) is not claim or program is None:
            return

        def repeat() -> None:
            program.removeOnTickCallback(repeat)
            call_locked(self.__lock, self.__settle, name)

        if reason == FAIL_REASON.SUCCESS:
            claim.is_in_doubt = False
            self.__settle(name)
        else:
            program.addOnTickCallback(repeat)
