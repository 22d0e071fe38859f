"""What mirrors have made in their target, as a compacted topic there.

A mirror changes only what it made, so it has to know that after any pause, and so has a second
copier. It records a value before it writes it, beside the one that it replaces. Whatever the target
has with another value is somebody else's. So a lost record only makes a mirror leave more alone.
A process whose user lacks permissions on the topic keeps its records in memory.

A record's key is the JSON of [source cluster, section, key], and its value a list of texts.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Final

from msgspec import MsgspecError, json

from partitions.client import Client, ClientError, TopicPartition, offsets, records, results, topics
from partitions.copy.batches import whole
from partitions.copy.cluster.describing import hidden, latest_metadata
from partitions.copy.model import JOURNAL, CopyUnavailable, pages
from partitions.errors import ErrorCode
from partitions.records import Record, build_batch, iter_records, split_batches

OFFSETS: Final = "offsets"
"""By group and partition: the offset that the group has committed itself, then the mirror's."""
COPIES: Final = "copies"
"""By the id of a topic in the source: the id of its copy."""
PROMOTED: Final = "promoted"
"""By the id of a topic in the source: the ends of its partitions when it was opened."""
OPENED: Final = "opened"
"""By the id of a copy in the target: its name. Once it is open, it counts as promoted."""
TOPIC_SETTINGS: Final = "topic settings"
"""By the id of a topic in the source: the JSON of each set of settings that its copy may have."""
DOUBTS: Final = "doubts"
"""By partition of a copy: the offset before which it may lack tombstones, until it is compared."""
CURRENT: Final = "current"
"""By partition of a compacted topic: when its copy was complete, and where it ended then."""
PURGED: Final = "purged"
"""By the id of a topic in the source: the sentence about the first purge."""
DELAY_TOPICS: Final = "rooms"  # the stored spelling
"""By the id of a delay topic in the source: nothing if its copy has got a state, or STATELESS."""
STATELESS: Final = "stateless"
"""The source is of a release that does not export the state of delay topics."""
SELECTIONS: Final = "selections"
"""By the JSON of the patterns of `--topic`: those of `--exclude`."""
INHERITED: Final = "inherited"
"""Its keys are the subjects that a mirror without a journal has copied, until they are claimed.
The empty key stays, so that this happens once."""

DENIED: Final = (
    f"this user lacks CREATE, READ or WRITE on the topic {JOURNAL}, so ACLs, quotas and resets of "
    "groups follow the source only while the mirror runs: grant these permissions, and start it "
    "again"
)
REPLICAS: Final = 3
_PARTITION: Final = TopicPartition(JOURNAL, 0)
_SETTINGS: Final = {
    "cleanup.policy": "compact",
    "message.timestamp.type": "LogAppendTime",
    "segment.bytes": str(4 * 1024 * 1024),
    "max.message.bytes": str(4 * 1024 * 1024),
}


class MirrorJournal:
    """The records about one source. Each `CopySubject` of `entries` is a section too."""

    def __init__(self, client: Client) -> None:
        self.is_denied = False
        """The target has refused this user, and is not asked again."""
        self._client = client
        self._cluster_id = ""
        self._topic_id: bytes | None = None
        self._offset = 0
        self._sections: dict[tuple[str, str], dict[str, list[str]]] = {}
        """By source cluster and name."""

    @property
    def exists(self) -> bool:
        """Has `load` found the topic?"""
        return self._topic_id is not None

    def section(self, name: str) -> Mapping[str, list[str]]:
        """Return the values of a section, by key."""
        return self._sections.setdefault((self._cluster_id, name), {})

    def of_all_sources(self, name: str) -> list[tuple[str, list[str]]]:
        """Return the keys and values of a section, whichever cluster was mirrored."""
        return [
            each for key, own in self._sections.items() if key[1] == name for each in own.items()
        ]

    async def create(self, brokers: int) -> None:
        """Create the topic, and wait until the brokers list it."""
        client = self._client
        self.is_denied = self.is_denied or bool(await hidden(client, [JOURNAL]))
        if self.is_denied:
            return
        try:
            with self._unless_denied():
                replicas = min(REPLICAS, brokers)
                await topics.create(client, JOURNAL, 1, replicas, _SETTINGS, exist_ok=True)
        except ClientError as error:
            text = f"a mirror needs the topic {JOURNAL} in its target: {error.reason}"
            raise CopyUnavailable(text) from error

        async def find() -> None:
            await self.load(self._cluster_id)
            if not self.exists and not self.is_denied:
                raise ClientError.of(ErrorCode.LEADER_NOT_AVAILABLE, f"{JOURNAL} is too new")

        await client.retrying(find)

    async def load(self, cluster_id: str) -> None:
        """Read what is recorded about this source, if the topic exists."""
        if self.is_denied and cluster_id == self._cluster_id:
            return
        listed = (await latest_metadata(self._client)).topics
        topic_id = next((each.topic_id for each in listed if each.name == JOURNAL), None)
        if (cluster_id, topic_id) != (self._cluster_id, self._topic_id):
            self._cluster_id, self._topic_id = cluster_id, topic_id
            self._offset, self._sections = 0, {}
        await self.catch_up()

    async def catch_up(self) -> None:
        """Read what other copiers have recorded meanwhile. Several calls may run at once."""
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
            fetched = await records.fetch(self._client, _PARTITION, before, wait_ms=500)
            for header, batch in split_batches(whole(fetched.records or b"")):
                if header.next_offset <= self._offset:
                    continue
                for record in iter_records(batch, errors="replace"):
                    self._apply(record)
                self._offset = header.next_offset
            if self._offset <= before:
                raise CopyUnavailable(f"{JOURNAL} cannot be read at offset {before}")

    async def record(self, section: str, changes: Mapping[str, list[str] | None]) -> None:
        """Make these values durable, unless they are recorded already. None removes a key."""
        known = self.section(section)
        written = [
            Record(
                key=json.encode([self._cluster_id, section, key]),
                value=None if value is None else json.encode(value),
            )
            for key, value in changes.items()
            if known.get(key) != value
        ]
        for some in pages(written):
            if not self.is_denied:
                with self._unless_denied():
                    await self._append(some)
            for record in some:
                self._apply(record)

    async def _append(self, written: list[Record]) -> None:
        batch = bytes(build_batch(written, base_timestamp=0))
        offset = await records.produce(self._client, _PARTITION, batch, idempotent=True)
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
