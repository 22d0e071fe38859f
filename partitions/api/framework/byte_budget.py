"""A memory budget that many connections share."""

from __future__ import annotations

from collections.abc import Callable

ADDRESS_PARTS = 2
"""One address should use at most this part of the limit."""
OVERDRAFT_PARTS = 4
"""The overdraft allowed beyond a limit, as a part of it."""
NOBODY = ""


class ByteBudget:
    """Counts used bytes by address, and notifies waiting callers when there is space.

    `take` never fails: an existing response must be sent. Callers check `available` before they
    create a large one, so the overdraft is at most one item per caller; when it reaches a quarter
    of the limit, no more should be created (`is_full`). The same holds for each address with half
    of the limit, so that one address cannot block the others.
    """

    __slots__ = ("_crowding", "_held", "_waiting", "limit", "used")

    def __init__(self, limit: int) -> None:
        """`limit` in bytes."""
        self.limit = limit
        self.used = 0
        self._held: dict[str, int] = {}
        self._crowding: set[str] = set()
        """Addresses that have reached their part of the limit."""
        self._waiting: dict[int, tuple[str, Callable[[], None]]] = {}

    def available(self, address: str) -> int:
        """The free bytes that `address` may take; negative if overdrawn."""
        free = self.limit - self.used
        if address not in self._crowding:
            return free
        share = self.limit // ADDRESS_PARTS
        return min(free, share + share // OVERDRAFT_PARTS - self._held[address])

    @property
    def is_contended(self) -> bool:
        """Is there an address without space?"""
        return self.used >= self.limit or bool(self._crowding)

    def is_short(self, address: str) -> bool:
        """Is there no space for `address`?"""
        return self.used >= self.limit or address in self._crowding

    def is_full(self, address: str) -> bool:
        """Is the overdraft exhausted, in total or for `address`?"""
        if self.used >= self.limit + self.limit // OVERDRAFT_PARTS:
            return True
        share = self.limit // ADDRESS_PARTS
        return address in self._crowding and self._held[address] >= share + share // OVERDRAFT_PARTS

    def take(self, size: int, address: str = NOBODY) -> None:
        """Use `size` bytes for `address`."""
        self.used += size
        if address:
            held = self._held[address] = self._held.get(address, 0) + size
            if held >= self.limit // ADDRESS_PARTS:
                self._crowding.add(address)

    def release(self, size: int, address: str = NOBODY) -> None:
        """Release `size` bytes, and notify waiting callers if there is space again."""
        was_over = self.used >= self.limit
        self.used -= size
        left = self._held.pop(address, 0) - size if address else 0
        assert self.used >= 0 <= left, "more bytes given back than were taken"
        if left:
            self._held[address] = left
        eased = address in self._crowding and left < self.limit // ADDRESS_PARTS
        if eased:
            self._crowding.discard(address)
        if self._waiting and self.used < self.limit:
            if was_over:
                self._wake(lambda waits: waits not in self._crowding)
            elif eased:
                self._wake(lambda waits: waits == address)

    def _wake(self, chosen: Callable[[str], bool]) -> None:
        due = {key: callback for key, (waits, callback) in self._waiting.items() if chosen(waits)}
        for key in due:
            del self._waiting[key]
        for callback in due.values():
            callback()

    def watch(self, callback: Callable[[], None], address: str = NOBODY) -> Callable[[], None]:
        """Run `callback` once when there is space again, also for `address`; returns a function
        that forgets it.

        `callback` runs inside `release`: it should only schedule work.
        """
        key = id(callback)
        self._waiting[key] = (address, callback)
        return lambda: self._forget(key)

    def _forget(self, key: int) -> None:
        self._waiting.pop(key, None)
