"""Finds out with epoll which of many permanently registered descriptors are readable."""

import select
from collections.abc import Callable
from functools import partial


class ReadWatch:
    """An epoll set of descriptors that are watched for input.

    On a system without epoll, `descriptor` is None, and the owner has to wait for each one
    separately.
    """

    def __init__(self) -> None:
        self._epoll = select.epoll() if hasattr(select, "epoll") else None
        self.descriptor = None if self._epoll is None else self._epoll.fileno()
        """Readable while any watched descriptor is; None without epoll."""
        self.readable: Callable[[int], list[tuple[int, int]]] = (
            (lambda most: []) if self._epoll is None else partial(self._epoll.poll, 0)
        )
        """`readable(most)` returns (descriptor, events) for up to `most` readable descriptors,
        without waiting. If more are readable, they take turns over successive calls."""

    def add(self, descriptor: int) -> None:
        if self._epoll is not None:
            self._epoll.register(descriptor, select.EPOLLIN)

    def remove(self, descriptor: int) -> None:
        """Stop watching a descriptor. Call this before the descriptor is closed."""
        if self._epoll is not None:
            self._epoll.unregister(descriptor)

    def close(self) -> None:
        if self._epoll is not None:
            self._epoll.close()
