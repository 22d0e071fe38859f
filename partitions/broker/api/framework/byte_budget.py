"""Implements a memory budget that many client connections share."""

from collections.abc import Callable

ADDRESS_PARTS = 2
"""One client address's share of a `ByteBudget` (a memory limit for all connections) is the limit
divided by this number: one half."""
OVERDRAFT_PARTS = 4
"""A `ByteBudget` counts as full when its memory limit is exceeded by the limit divided by this
number: by one quarter."""
NOBODY = ""


class ByteBudget:
    """Counts the bytes in use for each client address, and notifies waiters when there is space.

    `take` never fails, because a response that exists must be sent. Callers check `available`
    before they create a large one, so the overdraft is at most one item for each caller. When the
    overdraft reaches a quarter of the limit, no more should be created (`is_full`). The same rules
    apply to each address with half of the limit, so that one address cannot block the others. With
    a limit of 80 MB:

    |               is_short   is_full
    | in total      80 MB      100 MB
    | one address   40 MB      50 MB
    """

    __slots__ = ("_crowding", "_held", "_waiting", "limit", "used")

    def __init__(self, limit: int) -> None:
        """`limit` is in bytes, for all connections together."""
        self.limit = limit
        self.used = 0
        self._held: dict[str, int] = {}
        self._crowding: set[str] = set()
        """The addresses that use at least their share, half of the limit."""
        self._waiting: dict[int, tuple[str, Callable[[], None]]] = {}

    def available(self, address: str) -> int:
        """Return how many more bytes of memory the client at `address` may use. The result is
        negative if more than the limit is in use already."""
        free = self.limit - self.used
        if address not in self._crowding:
            return free
        share = self.limit // ADDRESS_PARTS
        # Only half of the overdraft: if slow consumers made their address full, the producers
        # behind the same proxy would not be read either.
        return min(free, share + share // (2 * OVERDRAFT_PARTS) - self._held[address])

    def can_overdraw(self, size: int, address: str) -> bool:
        """Return whether a small item of `size` bytes may be created although it is not
        `available`. The last quarter of the overdraft stays free, so that `is_full` stays false."""
        ceiling = self.limit + self.limit // OVERDRAFT_PARTS * 3 // 4
        held = self._held.get(address, 0)
        return self.used + size <= ceiling and held + size <= ceiling // ADDRESS_PARTS

    @property
    def is_contended(self) -> bool:
        """Return whether the memory in use has reached the limit, or any one client address has
        reached its share of the limit."""
        return self.used >= self.limit or bool(self._crowding)

    def is_short(self, address: str) -> bool:
        """Return whether the memory in use has reached the limit, or the client at `address` has
        reached its share of the limit."""
        return self.used >= self.limit or address in self._crowding

    def is_full(self, address: str) -> bool:
        """Return whether the memory in use exceeds the limit by a quarter or more, or the client at
        `address` exceeds its share of the limit by that much."""
        if self.used >= self.limit + self.limit // OVERDRAFT_PARTS:
            return True
        share = self.limit // ADDRESS_PARTS
        return address in self._crowding and self._held[address] >= share + share // OVERDRAFT_PARTS

    def take(self, size: int, address: str = NOBODY) -> None:
        """Count `size` bytes of memory as used by the client at `address`, even if that exceeds the
        limit."""
        self.used += size
        if address:
            held = self._held[address] = self._held.get(address, 0) + size
            if held >= self.limit // ADDRESS_PARTS:
                self._crowding.add(address)

    def release(self, size: int, address: str = NOBODY) -> None:
        """Count `size` bytes of memory as no longer used by the client at `address`. If there is
        space again, run the callbacks that were registered with `watch`."""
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
        """Run `callback` once when there is space again, in total and for `address`. Return a
        function that cancels the watch.

        `callback` runs inside `release`, so it should only schedule work.
        """
        key = id(callback)
        self._waiting[key] = (address, callback)
        return lambda: self._forget(key)

    def _forget(self, key: int) -> None:
        self._waiting.pop(key, None)
