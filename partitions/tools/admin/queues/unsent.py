"""Tracks which dead letters a replay has not sent back yet, and encodes that as journal entries.

The unsent offsets are a sorted list of bounds: [3, 5, 9] means the offsets 3 and 4, and all from 9
on. The list always has an odd length, because the last span is open.

An entry has a limited length. What does not fit goes to a chain of pages: immutable entries that
are named by a hash of their content. A dead letter was sent if any entry of the chain says so.
"""

from __future__ import annotations

import zlib
from base64 import b85decode, b85encode
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from hashlib import sha256
from itertools import accumulate, pairwise
from typing import Final, NamedTuple

import msgspec

ENTRY_CHARACTERS_MAX: Final = 4096
"""This is the default of offset.metadata.max.bytes."""
ENTRY_BOUNDS_MAX: Final = 8000
"""An entry is encoded for each batch, so it must be small also before compression."""
POSTPONED_MAX: Final = 4
"""A journal entry always has space for this many postponed batches, whatever their offsets are."""


class Intent(NamedTuple):
    """A batch of dead letters that a replay was about to produce, and that may have been written.
    With the same producer id and sequence number, brokers recognize a repeat as a duplicate."""

    dead_letters: list[int]
    topic_id: bytes
    producer_id: int
    sequence: int


class JournalEntry(NamedTuple):
    """A replay's progress in one partition, as stored in the metadata of a committed offset."""

    bounds: list[int]
    """These are the alternating starts and ends of the spans of unsent offsets. The last span has
    no end."""
    intent: Intent | None = None
    previous_page: str = ""
    postponed: tuple[Intent, ...] = ()
    """These batches were in flight when earlier replays died, and their topics have been out of
    reach since."""

    def encode(self) -> str | None:
        """Return the text that is committed, or None if the entry is too large."""
        if len(self.bounds) > ENTRY_BOUNDS_MAX:
            return None
        steps = [after - before for before, after in pairwise([0, *self.bounds])]
        data = msgspec.msgpack.encode(self._replace(bounds=steps))
        text = b85encode(zlib.compress(data)).decode()
        return text if len(text) <= ENTRY_CHARACTERS_MAX else None


def decode_entry(text: str) -> JournalEntry | None:
    """Decode a journal entry, or return None if the text is not one."""
    try:
        entry = msgspec.msgpack.decode(zlib.decompress(b85decode(text)), type=JournalEntry)
    except (ValueError, zlib.error, msgspec.DecodeError):
        return None
    if len(entry.bounds) % 2 == 0 or min(entry.bounds) < 0:
        return None
    return entry._replace(bounds=list(accumulate(entry.bounds)))


def page_name(text: str) -> str:
    """Name a journal page by the hash of its text. Commits of pages are not fenced, so this keeps a
    superseded replay from overwriting a later one's page with other content."""
    return sha256(text.encode()).hexdigest()[:16]


class Unsent:
    """The offsets of one partition whose dead letters were not sent back."""

    def __init__(self, first: int, end: int, entries: Sequence[JournalEntry] = ()) -> None:
        """The partition has the offsets from `first` up to `end`. `entries` is its chain of journal
        entries, oldest first."""
        if any(entry.bounds[-1] > end for entry in entries):
            entries = ()  # The log was cut or replaced, so its offsets mean other dead letters.
        self.end = end
        self.intent = entries[-1].intent if entries else None
        self.postponed = entries[-1].postponed if entries else ()
        self.pages = [entry.previous_page for entry in entries[1:]]
        self.bounds = [0]
        for entry in entries:
            for sent in zip([0, *entry.bounds[1::2]], entry.bounds[::2], strict=True):
                _cut_out(self.bounds, *sent)
        self._recent = list(entries[-1].bounds) if entries else [0]
        """These bounds reflect only the removals that no page has stored yet."""
        self.remove(0, first)

    def __contains__(self, offset: int) -> bool:
        return bisect_right(self.bounds, offset) % 2 == 1

    @property
    def intents(self) -> list[Intent]:
        """Return the batches that may or may not have been written, oldest first."""
        return [*self.postponed, *filter(None, [self.intent])]

    @property
    def reach(self) -> int:
        """Return the first offset about which the journal says nothing. It is committed with the
        entry, so that `surviving` can detect a rewind of the partition."""
        return max(
            [self.bounds[-1], *[at + 1 for each in self.intents for at in each.dead_letters]]
        )

    def spans(self) -> list[range]:
        """Return the spans of unsent offsets before `end`, in order. The last span may be empty."""
        return list(map(range, self.bounds[::2], [*self.bounds[1::2], self.end]))

    def first_from(self, offset: int) -> int:
        """Return the first unsent offset at or after `offset`."""
        return offset if offset in self else self.bounds[bisect_right(self.bounds, offset)]

    def remove(self, first: int, end: int) -> None:
        """Record that the offsets from `first` up to `end` were sent, or hold no dead letter."""
        if self.first_from(first) < end:
            _cut_out(self.bounds, first, end)
            _cut_out(self._recent, first, end)

    def take_entries(self) -> list[str]:
        """Encode the state for the journal. Return the texts of any new pages, and last that of the
        newest entry. `pages` is updated to the chain that this entry refers to."""
        if whole := JournalEntry(self.bounds, self.intent, postponed=self.postponed).encode():
            self.pages, self._recent = [], list(self.bounds)
            return [whole]
        # The state does not fit into one entry. Move the oldest spans into new pages, each as large
        # as fits, until the rest fits beside the intents.
        texts = []
        while not (newest := self._chained(self._recent, self.intent, self.postponed)):
            spans = min(len(self._recent), ENTRY_BOUNDS_MAX - 1) // 2
            while not (page := self._chained(self._recent[: 2 * spans + 1])):
                spans = spans * 3 // 4
            self._recent[: 2 * spans + 1] = [0]
            self.pages.append(page_name(page))
            texts.append(page)
        return [*texts, newest]

    def _chained(
        self, bounds: list[int], intent: Intent | None = None, postponed: tuple[Intent, ...] = ()
    ) -> str | None:
        return JournalEntry(
            bounds, intent, self.pages[-1] if self.pages else "", postponed
        ).encode()


def surviving(entries: Sequence[JournalEntry], committed: int) -> Sequence[JournalEntry]:
    """Drop what the journal entries say about offsets that a rewind of the partition has reused.

    After a rewind, brokers lower the `committed` offset. From that offset on the partition holds
    other dead letters, which must count as unsent.
    """
    whole = Unsent(0, max([entry.bounds[-1] for entry in entries], default=0), entries)
    if committed >= whole.reach or committed == whole.bounds[-1]:
        return entries
    bounds = [each for each in whole.bounds if each < committed]
    if len(bounds) % 2 == 0:
        bounds.append(committed)
    intents = [each for each in whole.intents if max(each.dead_letters) < committed]
    last = intents.pop() if intents else None
    return [JournalEntry(bounds, last, postponed=tuple(intents))]


def _cut_out(bounds: list[int], first: int, end: int) -> None:
    """Remove the offsets from `first` up to `end` from the spans in `bounds`, in place."""
    if first < end:
        low, high = bisect_left(bounds, first), bisect_right(bounds, end)
        # An odd position lies inside a span, which then needs a new end or a new start.
        bounds[low:high] = [first] * (low % 2) + [end] * (high % 2)
