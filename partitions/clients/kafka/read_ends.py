"""Decides where a read of committed records ends, if it must have all that was final at its start.

Such a reader stops at the last stable offset, the first record of the oldest open transaction. The
records after that may be *final* nevertheless: written without a transaction, or in one that has
committed. The headers of their batches tell. A read has to wait for final records, and for no
others.

A coordinator acknowledges a commit before it writes the markers, so it is asked about the
transactions that have none.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from partitions.clients.kafka import offsets, transactions
from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError
from partitions.clients.kafka.records import fetch_all
from partitions.clients.kafka.routing import TopicPartition
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import (
    BatchHeader,
    ControlType,
    iter_records,
    parse_end_txn_marker,
    split_batches,
    whole,
)
from partitions.protocol.records.unpacking import ALL_TIMES
from raftlog.backoff import Backoff
from raftlog.types import Buffer

MARKERS_S: Final = 1.0
"""If no coordinator tells the state of a transaction, as to a user who may not describe it, its
markers get this long to arrive."""
SCAN_BYTES: Final = 1024 * 1024
FIRST_FETCHES: Final = 8
_PAUSES_S: Final = 0.01, 0.25


class ReadEnds(NamedTuple):
    """Where a read has to stop in each partition, and what it then lacks."""

    ends: dict[TopicPartition, int]
    """The last stable offsets."""
    held_back: dict[TopicPartition, int]
    """An offset that the read lacks, for each partition with a final record after its end. A
    partition that could not be searched is here too."""
    unknown: frozenset[TopicPartition] = frozenset()
    """The partitions with a transaction after their end whose state no coordinator has told."""


async def await_final_records(
    client: Client,
    ends: Mapping[TopicPartition, int],
    wanted: Mapping[TopicPartition, range],
    patience_s: float,
    *,
    times: range = ALL_TIMES,
    on_step: Callable[[], object] = lambda: None,
) -> ReadEnds:
    """Wait up to `patience_s` for the last stable offsets `ends` to pass the final records that
    have `wanted` offsets and timestamps in `times`.

    Each wanted range must stop at or before the high watermark of the read's start. If the ends
    have reached those stops, nothing is sent. `on_step` may raise to stop the wait.
    """
    searches = {
        partition: _Search(wanted[partition], times, end)
        for partition, end in ends.items()
        if wanted.get(partition) and end < wanted[partition].stop
    }
    left, began_s, backoff = searches, client.network.now_s(), Backoff(*_PAUSES_S)
    while left:
        on_step()
        has_waited = client.network.now_s() - began_s >= MARKERS_S
        await _look(client, {p: x for p, x in left.items() if not x.is_held_back}, on_step)
        left = {p: x for p, x in left.items() if not x.is_clear(has_waited)}
        held_back = [each for each in left.values() if each.is_held_back]
        left = await _advanced(client, left)
        if any(not each.is_held_back for each in held_back):
            continue
        is_late = client.network.now_s() - began_s >= patience_s
        if not left or (is_late and not any(each.awaits_markers for each in left.values())):
            break
        await client.network.sleep(backoff.next())
    return ReadEnds(
        {**ends, **{partition: each.end for partition, each in searches.items()}},
        {partition: max(each.final, each.end) for partition, each in left.items()},
        frozenset(p for p, x in searches.items() if x.has_unknown_state and x.undecided),
    )


async def worth_searching(
    client: Client, ends: Mapping[TopicPartition, int], wanted: Mapping[TopicPartition, range]
) -> set[TopicPartition]:
    """Return the partitions in which a few fetches after `ends` show a wanted final record, or
    reach the last wanted offset. `await_final_records` would read all of a large open transaction.
    """
    searches = {
        partition: _Search(wanted[partition], ALL_TIMES, end)
        for partition, end in ends.items()
        if wanted.get(partition) and end < wanted[partition].stop
    }
    for _ in range(FIRST_FETCHES):
        stops = {p: min(x.position + 1, x.wanted.stop) for p, x in searches.items()}
        await _scan(client, searches, stops, lambda: None)
    return {p for p, x in searches.items() if x.is_held_back or x.position >= x.wanted.stop}


@dataclass
class _Search:
    """Looks for a wanted final record after the last stable offset `end` of one partition."""

    wanted: range
    times: range
    end: int
    position: int = 0
    """The next offset to look at."""
    final: int = -1
    """The highest offset of a wanted final record that was seen."""
    undecided: dict[int, int] = field(default_factory=dict)
    """The last wanted offset of each transaction without a marker, by producer id."""
    is_searched: bool = False
    """Whether the last look has got all its responses."""
    has_unknown_state: bool = False

    def __post_init__(self) -> None:
        self.advance(self.end)

    @property
    def is_held_back(self) -> bool:
        return self.final >= self.end

    @property
    def awaits_markers(self) -> bool:
        return self.is_searched and self.has_unknown_state and not self.is_held_back

    def is_clear(self, has_waited: bool) -> bool:
        """Return whether the read can stop at `end`."""
        is_sure = has_waited or not self.has_unknown_state
        return self.is_searched and is_sure and not self.is_held_back

    def advance(self, end: int) -> None:
        self.end = max(self.end, end)
        self.position = max(self.position, self.end, self.wanted.start)
        self.undecided = {
            producer: offset for producer, offset in self.undecided.items() if offset >= self.end
        }

    def take(self, records: Buffer) -> None:
        """Look at the batches of a fetch from `position`. Raises KafkaError."""
        for header, batch in split_batches(whole(records)):
            if header.next_offset <= self.position:
                continue
            if header.control:
                if marker := parse_end_txn_marker(batch):
                    offset = self.undecided.pop(header.producer_id, -1)
                    if marker.type is ControlType.COMMIT:
                        self.final = max(self.final, offset)
            elif self._is_wanted(header, batch):
                if header.transactional:
                    self.undecided[header.producer_id] = header.last_offset
                else:
                    self.final = header.last_offset
            self.position = header.next_offset

    def _is_wanted(self, header: BatchHeader, batch: Buffer) -> bool:
        if not header.records_count or header.base_offset >= self.wanted.stop:
            return False
        if header.max_timestamp < self.times.stop:
            return header.max_timestamp >= self.times.start
        records = iter_records(batch, errors="replace")  # No header field has the lowest timestamp.
        return any(each.timestamp in self.times for each in records)


_Searches = Mapping[TopicPartition, _Search]


async def _look(client: Client, searches: _Searches, on_step: Callable[[], object]) -> None:
    """Go on with each search until it finds a final record, or has seen everything."""
    await _scan(client, searches, {p: x.wanted.stop for p, x in searches.items()}, on_step)
    for each in searches.values():
        each.is_searched, each.has_unknown_state = each.position >= each.wanted.stop, False
    doubted = {
        partition: each
        for partition, each in searches.items()
        if each.is_searched and each.undecided and not each.is_held_back
    }
    if not doubted:
        return
    producers = {producer for each in doubted.values() for producer in each.undecided}
    states = await transactions.states_of(client, producers)
    # A state may be that of the producer's next transaction. Then the marker is written by now.
    stops = await _latest(client, doubted, committed=False)
    known = {partition: stop for partition, stop in stops.items() if isinstance(stop, int)}
    await _scan(client, doubted, known, on_step)
    for partition, each in doubted.items():
        each.is_searched = partition in known and each.position >= known[partition]
        each.has_unknown_state = not each.undecided.keys() <= states.keys()
        for producer, offset in each.undecided.items():
            if each.is_searched and states.get(producer) == transactions.COMMITTING:
                each.final = max(each.final, offset)


async def _scan(
    client: Client,
    searches: _Searches,
    stops: Mapping[TopicPartition, int],
    on_step: Callable[[], object],
) -> None:
    """Feed each search until its stop or a final record, or until the fetches bring nothing."""
    while positions := {
        partition: searches[partition].position
        for partition, stop in stops.items()
        if searches[partition].position < stop and not searches[partition].is_held_back
    }:
        on_step()
        fetched = await fetch_all(client, positions, SCAN_BYTES, committed=False)
        for partition, part in fetched.items():
            if not isinstance(part, ClientError):
                with suppress(KafkaError):  # The search stays unfinished.
                    searches[partition].take(part.records or b"")
        if all(searches[partition].position == before for partition, before in positions.items()):
            return


async def _advanced(client: Client, searches: _Searches) -> dict[TopicPartition, _Search]:
    """Renew the last stable offsets, and return the searches that those leave necessary."""
    left = {}
    for partition, end in (await _latest(client, searches, committed=True)).items():
        each = searches[partition]
        if isinstance(end, int):
            each.advance(end)
        elif end.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            continue
        if each.end < each.wanted.stop:
            left[partition] = each
    return left


async def _latest(
    client: Client, searches: _Searches, *, committed: bool
) -> dict[TopicPartition, int | ClientError]:
    asked = dict.fromkeys(searches, offsets.LATEST)
    found = await offsets.list_offsets(client, asked, committed=committed) if asked else {}
    return {p: x if isinstance(x, ClientError) else x.offset for p, x in found.items()}
