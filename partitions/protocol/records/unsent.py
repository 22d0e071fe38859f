"""Tracks which dead letters have not yet been sent back to the topics that they came from, and
encodes that progress as journal entries: texts that are stored as the metadata of committed
offsets.

The unsent offsets are a sorted list of bounds: [3, 5, 9] means the offsets 3 and 4, and all from 9
on. The list always has an odd length, because the last range has no end.

An entry has a limited length. What does not fit goes to a chain of pages: immutable entries that
are named by a hash of their content. A dead letter was sent if any entry of the chain says so.
"""

import zlib
from base64 import b85decode, b85encode
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from hashlib import sha256
from itertools import accumulate, pairwise
from typing import Final, NamedTuple

import msgspec

ENTRY_CHARACTERS_MAX: Final = 4096
"""Which dead letters were sent back to their topics is stored as text in the metadata of committed
offsets. One text has at most this many characters, the default of `offset.metadata.max.bytes`."""
ENTRY_BOUNDS_MAX: Final = 8000
"""Which dead letters are not sent back yet is stored as offset ranges, in the metadata of a
committed offset. One such text lists at most this many starts and ends of ranges. It is encoded for
every produced batch, so it must be small even before compression."""
POSTPONED_MAX: Final = 4
"""When dead letters are sent back to their topics, at most this many batches per partition may be
postponed because it is not yet known whether they were written. That many can always be recorded in
the metadata of one committed offset."""


class Intent(NamedTuple):
    """Describes a batch of dead letters that was about to be produced back to its topic, and that
    may have been written.

    It is stored before the batch is sent. After a crash, the batch is repeated with the same
    producer id and sequence number, so that brokers can drop it as a duplicate.
    """

    dead_letters: list[int]
    topic_id: bytes
    producer_id: int
    sequence: int


class JournalEntry(NamedTuple):
    """Records which dead letters of one partition have been sent back to their topics. It is stored
    as the metadata of a consumer group's committed offset."""

    bounds: list[int]
    """Alternating starts and ends of the offset ranges whose dead letters are not sent back yet.
    The last range has no end: [3, 5, 9] means 3, 4, and all from 9 on."""
    intent: Intent | None = None
    previous_page: str = ""
    postponed: tuple[Intent, ...] = ()
    """Batches that may or may not have been written back to their topics, because the process that
    was producing them crashed. Those topics have been unavailable or have denied access since."""

    def encode(self) -> str | None:
        """Encode this record of which dead letters were sent back as text, for the metadata of a
        committed offset. Return None if it is too large for that."""
        if len(self.bounds) > ENTRY_BOUNDS_MAX:
            return None
        steps = [after - before for before, after in pairwise([0, *self.bounds])]
        data = msgspec.msgpack.encode(self._replace(bounds=steps))
        text = b85encode(zlib.compress(data)).decode()
        return text if len(text) <= ENTRY_CHARACTERS_MAX else None


def decode_entry(text: str) -> JournalEntry | None:
    """Decode the metadata of a committed offset that records which dead letters were sent back to
    their topics. Return None if `text` is not in that format."""
    try:
        entry = msgspec.msgpack.decode(zlib.decompress(b85decode(text)), type=JournalEntry)
    except ValueError, zlib.error, msgspec.DecodeError:
        return None
    if len(entry.bounds) % 2 == 0 or min(entry.bounds) < 0:
        return None
    return entry._replace(bounds=list(accumulate(entry.bounds)))


def page_name(text: str) -> str:
    """Return a hash of `text` to serve as its name. `text` is a page: an immutable part of the
    record of which dead letters were sent back, stored separately because one committed offset's
    metadata is too small.

    A process that a later one has fenced can still write pages. As pages are named by their
    content, it cannot overwrite the later one's page with other content.
    """
    return sha256(text.encode()).hexdigest()[:16]


class Unsent:
    """Tracks which offsets of a dead-letter topic's partition have not yet been sent back to the
    topics that their records came from."""

    def __init__(self, first: int, end: int, entries: Sequence[JournalEntry] = ()) -> None:
        """Work out which offsets of a dead-letter partition have not been sent back to their
        topics. `entries` is the progress that earlier attempts have stored, oldest first. The
        partition now has the offsets from `first` up to `end`, exclusive."""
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
        """Progress in sending dead letters back is stored as a chain of texts, of which only the
        newest changes. This lists the alternating starts and ends of the unsent offset ranges for
        that newest text. It leaves out the progress that the older texts already record."""
        before = self.bounds[: bisect_left(self.bounds, first)]
        self.sent_from = first if len(before) % 2 else max(before, default=0)
        """Where the replayed offsets that end at `first` begin. Earlier ones were not sent."""
        self.remove(0, first)

    def __contains__(self, offset: int) -> bool:
        return bisect_right(self.bounds, offset) % 2 == 1

    @property
    def intents(self) -> list[Intent]:
        """Return the batches of dead letters whose Produce requests have an unknown outcome, oldest
        first."""
        return [*self.postponed, *filter(None, [self.intent])]

    @property
    def reach(self) -> int:
        """Return the offset after the last dead letter that is recorded as sent back or in flight.

        This offset is committed, with the list of unsent dead letters as its metadata. Brokers
        lower a committed offset if a forced recovery or a restore truncates the partition, so a
        lower value later reveals the truncation.
        """
        return max(
            [self.bounds[-1], *[at + 1 for each in self.intents for at in each.dead_letters]]
        )

    def spans(self) -> list[range]:
        """Return the ranges of offsets whose dead letters are not sent back yet, in order. The last
        range stops at the partition's end offset, and may be empty."""
        return list(map(range, self.bounds[::2], [*self.bounds[1::2], self.end], strict=False))

    def first_from(self, offset: int) -> int:
        """Return the first offset at or after `offset` whose dead letter has not been sent back."""
        return offset if offset in self else self.bounds[bisect_right(self.bounds, offset)]

    def remove(self, first: int, end: int) -> None:
        """Remove the offsets from `first` up to `end`, exclusive, from the unsent ones, because
        their dead letters were sent back or they hold none."""
        if self.first_from(first) < end:
            _cut_out(self.bounds, first, end)
            _cut_out(self._recent, first, end)

    def take_entries(self) -> list[str]:
        """Encode which dead letters are unsent or in flight, as texts to store in the metadata of
        committed offsets.

        Usually there is one text. If that would be too long, the older offset ranges go into
        immutable texts (pages), which come first in the result. `self.pages` is updated to the
        names of all pages that the last text depends on.
        """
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
    """Return the part of `entries`, the stored record of which dead letters were sent back, that is
    still valid if the dead-letter partition has been truncated.

    A forced recovery or a restore can remove the end of a log, whose offsets are then reused.
    Brokers then lower the `committed` offset that was stored with `entries`. From that offset on
    the partition holds other dead letters, which must count as unsent.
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
    """Remove the offsets from `first` up to `end`, exclusive, from a set of offset ranges, in
    place. `bounds` lists the ranges' alternating starts and ends."""
    if first < end:
        low, high = bisect_left(bounds, first), bisect_right(bounds, end)
        # An odd position lies inside a span, which then needs a new end or a new start.
        bounds[low:high] = [first] * (low % 2) + [end] * (high % 2)
