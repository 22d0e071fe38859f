"""Callbacks that wait for the next change, for example of a partition or of the leaders."""

from collections.abc import Callable


class ReplicaWatchers:
    """A set of one-shot callbacks that wait for something to change, such as a partition's high
    watermark or leader. `wake` runs each of them once, and removes it."""

    __slots__ = ("_next", "_waiting")

    def __init__(self) -> None:
        self._waiting: dict[int, Callable[[], None]] = {}
        self._next = 0

    def add(self, callback: Callable[[], None]) -> Callable[[], None]:
        """Add a callback. Returns a function that cancels it; no effect after it ran."""
        key = self._next
        self._next += 1
        self._waiting[key] = callback
        return lambda: self._forget(key)

    def _forget(self, key: int) -> None:
        self._waiting.pop(key, None)

    def wake(self) -> None:
        """Run and remove all waiting callbacks. Callbacks that are added while they run wait for
        the next call."""
        if self._waiting:
            waiting, self._waiting = self._waiting, {}
            for callback in waiting.values():
                callback()
