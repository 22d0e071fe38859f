"""Makes sure that the mirror of a compacted topic has no key that its source has deleted.

A copy that is further behind than `delete.retention.ms` may pass offsets from which compaction has
removed a tombstone. The mirror records that *doubt* in its journal, copies on to the end, and then
compares the keys. An earlier comparison would prove nothing, because the source may remove a
tombstone just after it.
"""

from collections.abc import Mapping
from typing import Final

from partitions.clients.copy.cluster.journal import DOUBTS, MirrorJournal
from partitions.clients.copy.continuity import KEYS_MAX
from partitions.clients.copy.mirror import tails
from partitions.clients.copy.model import CopyFaultCause, CopyFaultKind, CopyUnavailable
from partitions.clients.kafka import Client, ClientError, TopicPartition, offsets, results

_PASSES_MAX: Final = 10
"""While a copy's record keys are checked against the source, the source keeps growing. It is read
up to its newest end offset at most this many times."""
_PRECAUTION: Final = "precaution"


class TooManyKeys(Exception):
    """A partition's copy has more than KEYS_MAX keys, too many to compare in memory."""


class Doubts:
    """Keeps the list of compacted partitions whose mirror may have missed tombstones, and whose
    keys must therefore be compared with the source's.

    The list is stored in the mirror's journal topic, by the copy's topic id and the partition
    number.
    """

    def __init__(self, journal: MirrorJournal) -> None:
        self._journal = journal

    async def add(self, ends: Mapping[tuple[str, int], int]) -> None:
        """Record that mirrored partitions may have missed tombstones. `ends` maps (topic id of the
        copy, partition) to the offset before which they may be missing. Call this before the
        affected batches are written to the target."""
        await self._journal.record(
            DOUBTS, {_key(*at): [str(max(end, self.end(*at) or 0))] for at, end in ends.items()}
        )

    async def add_precaution(self, copy_id: str, partition: int, end: int) -> None:
        """Schedule a comparison of a compacted partition's keys with the source's, because the
        mirror's journal does not say whether its copy has missed tombstones. Since this is only a
        precaution, it is no error if the copy has too many keys to compare."""
        if self.end(copy_id, partition) is None:
            await self._journal.record(DOUBTS, {_key(copy_id, partition): [str(end), _PRECAUTION]})

    def end(self, copy_id: str, partition: int) -> int | None:
        """Return the offset before which a mirrored partition may have missed tombstones, or None
        if it is not suspected of that. `copy_id` is the topic's id in the target cluster."""
        recorded = self._journal.section(DOUBTS).get(_key(copy_id, partition))
        return int(recorded[0]) if recorded else None

    def texts(self, name: str, copy_id: str, partitions: int) -> list[str]:
        """Return a warning for each partition of a copied topic that may have missed tombstones."""
        return [
            f"{name}-{number}: the copy may have keys that the source has deleted"
            for number in range(partitions)
            if self.end(copy_id, number) is not None
        ]

    async def settle(
        self, source: Client, target: Client, topic_partition: TopicPartition, copy_id: str
    ) -> CopyFaultCause | None:
        """Check a mirrored partition that may have missed tombstones, by looking for keys that the
        source has deleted and the copy still has.

        If there are none, the partition is taken off the list of suspects, and the result is None.
        Otherwise, or if the check fails, the result is the fault.
        """
        key = _key(copy_id, topic_partition.partition)
        if (recorded := self._journal.section(DOUBTS).get(key)) is None:
            return None
        end = int(recorded[0])
        try:
            if count := await deleted_keys(source, target, topic_partition):
                text = f"the copy has {count} key(s) whose tombstones the source has removed"
                return CopyFaultCause(CopyFaultKind.TOMBSTONES, 0, end, text)
        except TooManyKeys:
            if _PRECAUTION not in recorded:
                text = f"the copy may lack tombstones, and over {KEYS_MAX:,} keys are not compared"
                return CopyFaultCause(CopyFaultKind.TOMBSTONES, 0, end, text)
        except (ClientError, CopyUnavailable) as error:
            return CopyFaultCause(
                CopyFaultKind.UNAVAILABLE, 0, end, f"its keys cannot be compared now: {error}"
            )
        await self._journal.catch_up()
        if self._journal.section(DOUBTS).get(key) == recorded:  # else another copier has a new one
            await self._journal.record(DOUBTS, {key: None})
        return None


def _key(copy_id: str, partition: int) -> str:
    return f"{copy_id} {partition}"


async def deleted_keys(source: Client, target: Client, partition: TopicPartition) -> int:
    """Count the keys that have a value in the copy, and no record in the source. Both clusters may
    compact meanwhile. Raises TooManyKeys, ClientError and CopyUnavailable."""
    start = await _offset(source, partition, offsets.EARLIEST)
    keys = await _keys_with_values(target, partition, start)
    # A record that is compacted before it is read has a successor, perhaps beyond the former end.
    at = start
    for _ in range(_PASSES_MAX):
        if not keys or at >= (end := await _offset(source, partition, offsets.LATEST)):
            break
        while keys and at < end:
            found, at = await tails.read_some(source, partition, at, end)
            keys.difference_update([hash(record.key) for record in found])
    if keys:
        # Retention may have moved on. And the target may have removed a value with its tombstone
        # after the value was read.
        start = await _offset(source, partition, offsets.EARLIEST)
        keys &= await _keys_with_values(target, partition, start)
    return len(keys)


async def _keys_with_values(client: Client, partition: TopicPartition, start: int) -> set[int]:
    keys: set[int] = set()
    at = max(start, await _offset(client, partition, offsets.EARLIEST))
    end = await _offset(client, partition, offsets.LATEST)
    while at < end:
        found, at = await tails.read_some(client, partition, at, end)
        for record in found:
            (keys.discard if record.value is None else keys.add)(hash(record.key))
        if len(keys) > KEYS_MAX:
            raise TooManyKeys
    return keys


async def _offset(client: Client, partition: TopicPartition, time: int) -> int:
    return results(await offsets.list_offsets(client, {partition: time}, committed=True))[
        partition
    ].offset
