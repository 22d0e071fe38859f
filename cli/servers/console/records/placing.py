"""Choose the partition for a key by finding the key's existing records.

Producers differ in their default partitioner, and a tombstone in the wrong partition would delete
nothing.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Final, NamedTuple

import trio

from cli.records.partitioners import PARTITIONERS, Fit, best_fit
from cli.servers.console.records.chunks import FoundRecord, SearchCriteria
from cli.servers.console.records.scan import PARTITIONS_AT_ONCE, RecordScan, ScanSpan
from cli.servers.console.routes import ViewRefused
from partitions.clients.kafka import Client
from partitions.clients.tools.admin import delays
from partitions.protocol.records import Record
from partitions.protocol.records.unpacking import PartitionRecords

SEARCH_S: Final = 5.0
MakeScan = Callable[[Mapping[int, ScanSpan], SearchCriteria], RecordScan]


class WithKey(NamedTuple):
    """A `Selector` for the records that have exactly this key."""

    key: bytes
    is_empty: bool = False

    def candidates(self, records: PartitionRecords) -> list[int]:
        """Return the indexes of the records with the wanted key."""
        return [row for row, key in enumerate(records.keys) if key == self.key]

    def wants(self, record: Record) -> bool:
        """Return whether the record has the wanted key."""
        return record.key == self.key


class Placed(NamedTuple):
    """The partition chosen for a key, with a sentence that explains the choice to the user."""

    partition: int
    remark: str


class Waiting(NamedTuple):
    """The partitions in which records with some key wait in delay topics."""

    partitions: frozenset[int] = frozenset()
    is_complete: bool = True


async def waiting(client: Client, delay_topics: Iterable[delays.DelayTopic], key: bytes) -> Waiting:
    """Search delay topics for waiting records with this key. Cancelled ones do not count."""
    found: set[int] = set()

    async def search(partition: tuple[str, int]) -> None:
        if await delays.next_due(client, [partition], 1, [key]):
            found.add(partition[1])

    is_complete = False
    with trio.move_on_after(SEARCH_S):
        searches = {each: search(each) for each in delays.partitions_in(delay_topics)}
        is_complete = not any((await client.gather(searches, at_once=PARTITIONS_AT_ONCE)).values())
    return Waiting(frozenset(found), is_complete)


async def place(
    key: bytes,
    count: int,
    delayed: Waiting,
    spans: Mapping[int, ScanSpan],
    scan: MakeScan,
    recent: Iterable[FoundRecord],
    *,
    is_compacted: bool,
) -> Placed:
    """Choose the partition for a new record with this key: the partition that already has records
    with the key, or will get those that are `delayed`.

    For a new key, use the partitioner that best explains where the sample records in `recent` are.
    `count` is the topic's number of partitions, and `spans` has the offset range of each readable
    one. Raises ViewRefused if the key has records in several partitions, or if it is not found in a
    compacted topic that no partitioner fits.
    """
    fit, hashed = await trio.to_thread.run_sync(_hashed, key, count, recent)
    holders = list(delayed.partitions)
    searched = 0
    with trio.move_on_after(SEARCH_S):
        # Time may run out, so the partitions that the known partitioners choose are searched first.
        for number in dict.fromkeys([hashed[fit.name], *hashed.values(), *spans]):
            if number in spans:
                own = scan({number: spans[number]}, SearchCriteria(WithKey(key), backward=True))
                while own.spans[number].size and not own.failures and number not in holders:
                    holders += [each.partition for each in await own.step(1, SEARCH_S, {})]
                searched += not own.failures and not own.skipped
    if len(holders) > 1:
        numbers = ", ".join(map(str, sorted(holders)[:20]))
        raise ViewRefused(
            f"Nothing was sent: this key has records in the partitions {numbers}. Choose one. To "
            "delete the key, send a tombstone to each.",
            409,
        )
    if holders:
        return Placed(holders[0], "The key's other records are there.")
    if is_compacted and fit.missed:
        raise ViewRefused(
            "Nothing was sent: the key was not found, and no known partitioner has placed all keys "
            "of this compacted topic. Choose a partition or a partitioner.",
            409,
        )
    is_new = searched == count and delayed.is_complete
    found = "The key is new" if is_new else "Not all records could be searched for the key"
    return Placed(hashed[fit.name], f"{found}, so {fit.name} has placed it.")


def _hashed(key: bytes, count: int, recent: Iterable[FoundRecord]) -> tuple[Fit, dict[str, int]]:
    """Return the partitioner that fits `recent` best, and the key's partition under each one.
    Tombstones do not count: they may have missed their keys."""
    known = [
        (each.key.data, each.partition)
        for each in recent
        if each.key and each.key.data and each.key.is_whole and each.value is not None
    ]
    hashed = {name: key_hash(key) % count for name, key_hash in PARTITIONERS.items()}
    return best_fit(known, count), hashed
