"""Decides which pages of a partition's folder a periodic listing covers, so that its cost does not
grow with the partition's age.

A listing has one page of the older objects, which take turns, and then all recent ones up to the
folder's end. The first turn is at a random segment, so that all get theirs although leaders change.
"""

from collections.abc import Callable
from random import Random
from typing import Final

from partitions.broker.storage.remote.segments import RemoteList

RECENT_SEGMENTS: Final = 16
"""At least this many of the newest segments are in every listing."""


class Turns[P: (int, str)]:
    """Leads one kind of listing through a partition's folder, by offsets or by keys."""

    def __init__(self, position_of: Callable[[int], P], random: Random) -> None:
        """`position_of` returns the position just before the objects of an offset."""
        self.position: P | None = None
        """Where the next page begins; None between listings."""
        self.is_whole = False
        """Whether all objects count as recent in the current listing."""
        self._position_of: Callable[[int], P] = position_of
        self._random = random
        self._first: P = position_of(0)
        self._recent: P = self._first
        self._turn: P | None = None
        """Where the next page of older objects begins."""
        self._is_turn = False

    def begin(self, segments: RemoteList, recent_from: int) -> P:
        """Begin a listing that has all objects from the offset `recent_from` on, and return the
        position of its first page."""
        older = len(segments) - RECENT_SEGMENTS
        self.is_whole = older <= 0 or recent_from <= segments.start
        self._is_turn, self.position = not self.is_whole, self._first
        if self._is_turn:
            self._recent = self._position_of(min(recent_from, segments[older].base))
            if self._turn is None:
                self._turn = self._position_of(segments[self._random.randrange(older)].base)
            if self._turn < self._recent:
                self.position = self._turn
        return self.position

    def listed(self, end: P | None) -> bool:
        """Move on after a page that has ended at `end`, or at the folder's end for None. Return
        whether the listing has another page."""
        if not self._is_turn:
            self.position = end
        elif (end is None or end >= self._recent) and self.position != self._first:
            # The turn goes on at the start, so that a folder of one page is always covered.
            self.position = self._first
        else:
            self._is_turn, self._turn = False, self._first if end is None else end
            self.position = None if end is None else max(end, self._recent)
        return self.position is not None
