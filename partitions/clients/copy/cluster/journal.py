"""Records what mirrors have written to their target cluster, in a compacted topic there: the
*journal*.

A mirror only changes what it created itself. It must know what that is after any restart, and so
must a second copier. So it records a value before it writes it, together with the value that it
replaces. Whatever the target has with another value belongs to somebody else. A lost record
therefore only makes a mirror leave more alone. A process whose user lacks permissions on the topic
keeps its records in memory.

A record's key is the JSON of [source cluster, section, key], and its value is a list of strings.
The constants below name the sections.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final

from msgspec import MsgspecError, json

from metadata.cluster.acls import AclOperation
from partitions.clients.copy.cluster.current_broker import latest_metadata
from partitions.clients.copy.cluster.describing import hidden
from partitions.clients.copy.model import JOURNAL, CopyUnavailable, pages
from partitions.clients.copy.phases import for_each
from partitions.clients.kafka import (
    Client,
    ClientError,
    TopicPartition,
    authorized,
    offsets,
    records,
    results,
    topics,
)
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch, iter_records, split_batches, whole

OFFSETS: Final = "offsets"
"""The section of a mirror's journal for consumer group offsets. It maps a group and partition to
the last offset that the group's own consumers committed in the target cluster (or -1), followed by
the offsets that a mirror may have written."""
COPIES: Final = "copies"
"""The section of a mirror's journal that maps a source topic's id to the id of its copy in the
target cluster."""
PROMOTED: Final = "promoted"
"""The section of a mirror's journal that maps a source topic's id to the end offsets that its copy
had when it was promoted (opened to producers)."""
OPENED: Final = "opened"
"""The section of a mirror's journal that lists, as topic id and name, the copies whose promotion
has begun. Once such a topic is open to producers, it counts as promoted."""
TOPIC_SETTINGS: Final = "topic settings"
"""The section of a mirror's journal that maps a source topic's id to the sets of topic settings,
each as JSON, that a mirror may have given its copy. Any other value was set by an operator."""
ARRIVALS: Final = "arrivals"
"""The section of a mirror's journal that lists, by the source topic's id, the copies that have
counted their retention from the records' arrival since they were created."""
DOUBTS: Final = "doubts"
"""The section of a mirror's journal for compacted partitions whose copy may have missed tombstones.
It maps each to the offset before which they may be missing, until the copy's keys have been
compared with the source's."""
CURRENT: Final = "current"
"""The section of a mirror's journal that maps a compacted topic's partition to the time when its
copy last caught up with the source, and to its end offset then."""
FIRST_ENDS: Final = "first ends"
"""The section of a mirror's journal that maps a copy's topic id and partition to the source's end
offset when the copy began. Below that offset, it has never caught up."""
PURGED: Final = "purged"
"""The section of a mirror's journal that maps a source topic's id to a notice for the user. The
notice describes the first time that the mirror skipped records which the source had deleted."""
DELAY_TOPICS: Final = "rooms"  # the stored spelling
"""The section of a mirror's journal that says, by a source delay topic's id, whether its copy
knows which records were already delivered. The value is an empty list if so, and otherwise has
STATELESS."""
STATELESS: Final = "stateless"
"""A mirror's journal has this value for a delay topic if the source cluster runs a release that
cannot export which of the topic's records were already delivered."""
SELECTIONS: Final = "selections"
"""The section of a mirror's journal that records which topics mirrors were started for. It maps the
JSON of a command's `--topic` patterns to its `--exclude` patterns."""
REFUSALS: Final = "refusals"
"""The section of a mirror's journal that has a sentence about each thing that the target refused in
the last cycle, so that a status report can give the reason."""
INHERITED: Final = "inherited"
"""The section of a mirror's journal that tracks the upgrade from a release which kept no journal.

It lists the kinds of items (such as ACLs) that the old mirror has copied, until the items of that
kind are recorded as written by a mirror. An empty key stays for good, so that this migration
happens only once.
"""

DENIED: Final = (
    f"this user lacks CREATE, READ or WRITE on the topic {JOURNAL}, so ACLs, quotas and resets of "
    "groups follow the source only while the mirror runs: grant these permissions, and start it "
    "again"
)
REPLICAS: Final = 3
_PARTITION: Final = TopicPartition(JOURNAL, 0)
_READ_BYTES: Final = 1024 * 1024
_SETTINGS: Final = {
    "cleanup.policy": "compact",
    "message.timestamp.type": "LogAppendTime",
    "segment.bytes": str(4 * 1024 * 1024),
    "max.message.bytes": str(4 * 1024 * 1024),
}


class MirrorJournal:
    """Reads and writes the *journal*, a compacted topic in a mirror's target cluster that records
    what mirrors have written there. An instance uses the records for one source cluster.

    The journal is divided into named sections of keys and values. The module's constants name some,
    and settings, group settings, ACLs, quotas and users each have one more, named by their
    `CopySubject`.
    """

    def __init__(self, client: Client) -> None:
        self.is_denied = False
        """The target has denied this user access to the journal topic, so records are only kept in
        memory from now on."""
        self._client = client
        self._cluster_id = ""
        self._topic_id: bytes | None = None
        self._offset = 0
        self._sections: dict[tuple[str, str], dict[str, list[str]]] = {}
        """The journal's content, keyed by (source cluster id, section name)."""

    @property
    def exists(self) -> bool:
        """Return whether the last `load` found the journal topic in the target cluster."""
        return self._topic_id is not None

    def section(self, name: str) -> Mapping[str, list[str]]:
        """Return the keys and values that the mirror's journal has in the section `name`, for the
        source cluster that was passed to `load`."""
        return self._sections.setdefault((self._cluster_id, name), {})

    def is_first_copy(self, copy_id: str, partition: int, offset: int) -> bool:
        """Return whether a copy that ends at `offset` is below its entry in FIRST_ENDS. Without an
        entry, only a copy that has not begun is a first copy."""
        entry = self.section(FIRST_ENDS).get(f"{copy_id} {partition}")
        return offset < int(entry[0]) if entry else offset == 0

    def of_all_sources(self, name: str) -> list[tuple[str, list[str]]]:
        """Return the keys and values that the mirror's journal has in the section `name`, for all
        source clusters that were ever mirrored into this cluster."""
        return [
            each for key, own in self._sections.items() if key[1] == name for each in own.items()
        ]

    async def create(self, brokers: int) -> None:
        """Create the journal topic, and wait until the brokers list it."""
        client = self._client
        self.is_denied = self.is_denied or bool(await hidden(client, [JOURNAL]))
        if self.is_denied:
            return
        try:
            with self._unless_denied():
                replicas = min(REPLICAS, brokers)
                await topics.create(
                    client, JOURNAL, 1, replicas, _SETTINGS, exist_ok=True, or_minimum=True
                )
        except ClientError as error:
            text = f"a mirror needs the topic {JOURNAL} in its target: {error.reason}"
            raise CopyUnavailable(text) from error

        async def find() -> None:
            await self.load(self._cluster_id)
            if not self.exists and not self.is_denied:
                raise ClientError.of(
                    ErrorCode.LEADER_NOT_AVAILABLE, f"the brokers do not list {JOURNAL} yet"
                )

        await client.retrying(find)

    async def load(self, cluster_id: str) -> None:
        """Select the source cluster whose records are used, and read the journal topic if it
        exists."""
        if self.is_denied and cluster_id == self._cluster_id:
            return
        listed = (await latest_metadata(self._client)).topics
        topic_id = next((each.topic_id for each in listed if each.name == JOURNAL), None)
        if (cluster_id, topic_id) != (self._cluster_id, self._topic_id):
            self._cluster_id, self._topic_id = cluster_id, topic_id
            self._offset, self._sections = 0, {}
            if self.exists and not await self._may_read():
                self.is_denied = True
        await self.catch_up()

    async def _may_read(self) -> bool:
        return await authorized.on_topic(self._client, JOURNAL, AclOperation.READ)

    async def catch_up(self) -> None:
        """Read the records that other mirror processes have appended to the journal topic since the
        last read. Concurrent calls are safe."""
        if self.exists and not self.is_denied:
            with self._unless_denied():
                await self._read()

    async def _read(self) -> None:
        known = self._offset
        if (end := await self._bound(offsets.LATEST)) == known:
            return
        start = await self._bound(offsets.EARLIEST)
        if not start <= known <= end:
            self._offset, self._sections = start, {}
        while (before := self._offset) < end:
            fetch = partial(records.fetch, self._client, _PARTITION, before, max_bytes=_READ_BYTES)
            fetched = await fetch()
            if not fetched.records:  # A fetch that may wait cannot overlap with others.
                fetched = await fetch(wait_ms=500)
            for header, batch in split_batches(whole(fetched.records or b"")):
                if header.next_offset <= self._offset:
                    continue
                for record in iter_records(batch, errors="replace"):
                    self._apply(record)
                self._offset = header.next_offset
            if self._offset <= before:
                raise CopyUnavailable(f"{JOURNAL} cannot be read at offset {before}")

    async def record(self, section: str, changes: Mapping[str, list[str] | None]) -> None:
        """Append `changes` to the named section of the mirror's journal (the topic that records
        what mirrors have written), and wait until they are durable. Unchanged values are skipped,
        and None removes a key."""
        known = self.section(section)
        written = [
            Record(
                key=json.encode([self._cluster_id, section, key]),
                value=None if value is None else json.encode(value),
            )
            for key, value in changes.items()
            if known.get(key) != value
        ]
        if not written:
            return

        async def write(some: list[Record]) -> None:
            if not self.is_denied:
                with self._unless_denied():
                    await self._append(some)
            for record in some:
                self._apply(record)

        await for_each(self._client, pages(written), write)

    async def _append(self, written: list[Record]) -> None:
        batch = bytes(build_batch(written, base_timestamp=0))
        offset = await records.produce(self._client, _PARTITION, batch, idempotent=True)
        # If no other copier has appended in between, these records need not be read back.
        if offset == self._offset:
            self._offset += len(written)

    @contextmanager
    def _unless_denied(self) -> Iterator[None]:
        try:
            yield
        except ClientError as error:
            if error.code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                raise
            self.is_denied = True

    async def _bound(self, time: int) -> int:
        return results(await offsets.list_offsets(self._client, {_PARTITION: time}))[
            _PARTITION
        ].offset

    def _apply(self, record: Record) -> None:
        with suppress(MsgspecError, UnicodeDecodeError):  # no mirror has written it
            cluster_id, name, key = json.decode(record.key or b"", type=tuple[str, str, str])
            section = self._sections.setdefault((cluster_id, name), {})
            if record.value is None:
                section.pop(key, None)
            else:
                section[key] = json.decode(record.value, type=list[str])
