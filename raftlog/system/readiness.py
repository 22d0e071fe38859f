"""Finds the readable ones of many descriptors, which stay registered."""

from __future__ import annotations

import select
from collections.abc import Callable
from functools import partial


class ReadWatch:
    """Without epoll, `descriptor` is None, and the owner waits for each descriptor by itself."""

    def __init__(self) -> None:
        self._epoll = select.epoll() if hasattr(select, "epoll") else None
        self.descriptor = None if self._epoll is None else self._epoll.fileno()
        """It is readable while one of the others is."""
        self.readable: Callable[[int], list[tuple[int, int]]] = (
            (lambda most: []) if self._epoll is None else partial(self._epoll.poll, 0)
        )
        """`readable(most)` has (descriptor, events), without waiting. If there are more than
        `most`, they take turns."""

    def add(self, descriptor: int) -> None:
        if self._epoll is not None:
            self._epoll.register(descriptor, select.EPOLLIN)

    def remove(self, descriptor: int) -> None:
        """Call this before the descriptor is closed."""
        if self._epoll is not None:
            self._epoll.unregister(descriptor)

    def close(self) -> None:
        if self._epoll is not None:
            self._epoll.close()
