"""Reads the committed records of `_schemas` into a `RegistryState`, and tracks how fresh it is.

Nothing is read in the background. Whoever needs the current state calls `catch_up`, which requests
the last stable offset from the partition's leader, and reads up to there. Callers that arrive
during one catch-up share the next.
"""

from contextlib import AbstractAsyncContextManager, suppress
from math import inf
from typing import Any, Final

from partitions.clients.kafka import (
    Client,
    ClientError,
    LeaderDestination,
    TopicPartition,
    offsets,
    records,
    results,
)
from partitions.clients.registry.codes import Code, RegistryRefusal
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import BatchHeader
from partitions.protocol.schemas.state import REASONS_KEPT, RegistryState

Lock = AbstractAsyncContextManager[Any]
"""Must admit its waiters in the order of their arrival."""

RECENT_S: Final = 0.1
"""For this many seconds after the reader began to read `_schemas` to its end, lookups by schema id
are answered from memory without reading again.

A deletion is acknowledged only after the same delay, so that no instance serves the deleted schema
afterwards.
"""
SILENCE_S: Final = 1.0
"""Lookups by schema id stop waiting for the brokers once these have not answered for this many
seconds, and for the round trips of two catch-ups."""
_SILENCE_TRIPS: Final = 4
PATIENCE_S: Final = 10.0
"""A request that needs up-to-date schemas fails if `_schemas` cannot be read to its end after
retrying for this many seconds."""
_BACKOFF_S: Final = 0.05
_FETCH_BYTES: Final = 1024 * 1024


class RegistryReader:
    """Keeps one registry instance's state up to date with the topic `_schemas`.

    Its coroutines may be cancelled at any time.
    """

    def __init__(
        self,
        client: Client,
        topic: str,
        lock: Lock,
        tombstones_s: float,
        reasons_kept: int = REASONS_KEPT,
    ) -> None:
        """Create a reader with a `client` that must not retry by itself.

        `tombstones_s` is the topic's `delete.retention.ms`, in seconds.
        """
        self.partition = TopicPartition(topic, 0)
        self.state = RegistryState()
        self.position = -1
        """The next offset to read, or -1 before the first fetch."""
        self.changes = 0
        """Rises with each applied batch, and whenever the topic is reread from its beginning.
        Callers compare it to detect that the registry's state has changed."""
        self.awaited: int | None = None
        """The registry's writer sets this to the offset of a batch that it has produced to
        `_schemas`. This reader resets it to None when it applies that batch, which proves that the
        batch was committed."""
        self._round_trip_s: float | None = None
        self._client = client
        self._now_s = client.network.now_s
        self._lock = lock
        self._tombstones_s = tombstones_s
        self._reasons_kept = reasons_kept
        self._filling = self.state
        """The state to which fetched records are applied. Normally it is `state`. While `_schemas`
        is read from its beginning, it is a separate object, so that requests never see a half-read
        log."""
        self._topic_id: bytes | None = None
        self._begun = self._ended = 0
        self._failure: ClientError | None = None
        self._current_s = -inf
        """The registry's in-memory state includes every record of `_schemas` that was committed
        before this time, in seconds."""
        self._read_s = self._now_s()
        """When the reader last reached the end of `_schemas`, or restarted from its beginning. If
        that is too long ago, compaction may have removed tombstones that it has not seen."""
        self._unanswered_s = inf
        """Since this time, the reader has tried without success to read `_schemas` to its end. It
        is infinity if the last attempt succeeded, and no new one has begun."""

    @property
    def round_trip_s(self) -> float:
        """Return the shortest time in which the topic's leader has responded, or 0 at first."""
        return self._round_trip_s or 0.0

    @property
    def silence_s(self) -> float:
        """Return how long a lookup by schema id waits for the brokers."""
        return SILENCE_S + _SILENCE_TRIPS * self.round_trip_s

    @property
    def may_answer_by_id(self) -> bool:
        """Return whether a lookup by schema id may be answered from memory, without first reading
        the newest records of `_schemas`.

        It may if they were read within the last `RECENT_S` seconds, or if the brokers are
        unreachable.
        """
        return self._now_s() < self._current_s + RECENT_S or self.is_cut_off

    @property
    def is_cut_off(self) -> bool:
        """Return whether the brokers count as unreachable, because attempts to read `_schemas` to
        its end have not succeeded for more than `silence_s` seconds."""
        return self._now_s() > self._unanswered_s + self.silence_s

    async def current(self, patience_s: float = PATIENCE_S) -> RegistryState:
        """Read `_schemas` to its end, and return the registry's schemas and subjects. They include
        every change that any registry instance has acknowledged.

        Raises RegistryRefusal on a permanent error, or after retrying for `patience_s`.
        """
        deadline_s = self._now_s() + patience_s
        while True:
            try:
                await self.catch_up()
            except ClientError as error:
                if not error.retriable or self._now_s() > deadline_s:
                    text = f"The registry cannot read the topic {self.partition.topic}"
                    raise RegistryRefusal(
                        Code.STORE_ERROR, f"{text}: {explained(error)}"
                    ) from error
                await self._client.network.sleep(_BACKOFF_S)
            else:
                return self.state

    async def recent(self) -> RegistryState:
        """Return the registry's schemas and subjects, fresh enough for a lookup by schema id.
        `_schemas` is read only if it was not read very recently.

        The result reflects all acknowledged deletions, unless the brokers are unreachable.
        """
        while not self.may_answer_by_id:
            with suppress(ClientError):
                await self.catch_up()
                break
            await self._client.network.sleep(_BACKOFF_S)
        return self.state

    async def catch_up(self) -> None:
        """Make one attempt to read and apply all records of `_schemas` that were committed before
        this call, or raise ClientError."""
        # Catch-ups are numbered. One that is already running may have got the end offset before
        # this call, so only a later one counts. If another caller has completed a later one while
        # this call waited for the lock, its result is shared.
        too_early = self._begun
        async with self._lock:
            if self._ended <= too_early:
                self._begun += 1
                began_s = self._now_s()
                self._unanswered_s = min(self._unanswered_s, began_s)
                try:
                    await self._read()
                except ClientError as error:
                    self._failure = error
                else:
                    self._failure, self._current_s, self._unanswered_s = None, began_s, inf
                self._ended = self._begun
            if self._failure is not None:
                raise self._failure.with_traceback(None)

    async def _read(self) -> None:
        end = await self._offset(offsets.LATEST)
        # An end before our position means a stale leader or a recreated topic, so refresh the
        # metadata before the topic's id is checked.
        if end < self.position:
            self._client.forget(LeaderDestination(*self.partition))
            await self._client.look_up(LeaderDestination(*self.partition))
        await self._check_identity()
        if end < self.position:
            text = f"it ends at offset {end}, but {self.position} records have been read"
            raise ClientError.of(ErrorCode.OFFSET_NOT_AVAILABLE, text)
        if self.position < 0 or self._may_have_missed_tombstones():
            await self._begin_again()
        while self.position < end:
            part = await self._fetch()
            await self._check_identity()
            self._apply(part)
            # A record before `end` may have been compacted away in favour of one after it.
            end = max(end, part.last_stable_offset)
        self._read_s = self._now_s()
        # A state that was read from the start replaces the old one only now that it is complete.
        if self._filling is not self.state:
            self._filling.keep_ids_of(self.state)
            self.state = self._filling

    def _may_have_missed_tombstones(self) -> bool:
        """Return whether log compaction may have dropped a tombstone from `_schemas` that this
        reader has not seen.

        The topic must then be read from its start, or the deleted schema version or setting would
        stay in memory.
        """
        return self._now_s() - self._read_s > max(self._tombstones_s / 2, 2)

    async def _begin_again(self) -> None:
        self.position = await self._offset(offsets.EARLIEST)
        self._filling, self._read_s = RegistryState(self._reasons_kept), self._now_s()
        self.changes += 1

    async def _check_identity(self) -> None:
        topic_id = await self._client.topic_id(self.partition.topic)
        self._topic_id = self._topic_id or topic_id
        if topic_id != self._topic_id:
            text = "it has been deleted and created again. Restart the registry to use the new one"
            raise ClientError.of(ErrorCode.INVALID_TOPIC_EXCEPTION, text)

    async def _offset(self, which: int) -> int:
        asked_s = self._now_s()
        found = await offsets.list_offsets(self._client, {self.partition: which}, committed=True)
        offset = results(found)[self.partition].offset
        self._round_trip_s = min(self._round_trip_s or inf, self._now_s() - asked_s)
        return offset

    async def _fetch(self) -> wire.fetch.PartitionData:
        try:
            return await records.fetch(
                self._client, self.partition, self.position, max_bytes=_FETCH_BYTES, committed=True
            )
        except ClientError as error:
            if error.code is not ErrorCode.OFFSET_OUT_OF_RANGE:
                raise
        await self._begin_again()
        raise ClientError.of(
            ErrorCode.OFFSET_NOT_AVAILABLE, "the first records of the registry's topic were deleted"
        )

    def _apply(self, part: wire.fetch.PartitionData) -> None:
        start = self.position
        for header, batch, is_visible in records.batches_in(part):
            if is_visible:
                self._apply_batch(header, batch)
            self.position = max(self.position, header.next_offset)
        if self.position == start:
            raise ClientError.of(ErrorCode.OFFSET_NOT_AVAILABLE, "the leader has sent no records")

    def _apply_batch(self, header: BatchHeader, batch: memoryview) -> None:
        self.changes += 1
        if header.base_offset == self.awaited:
            self.awaited = None
        self._filling.apply_batch(header, batch, self.position)


def explained(error: ClientError) -> str:
    """Describe a broker's error for the registry's client, as the end of a sentence."""
    if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return "it no longer exists."
    is_refused = any(each.is_credential_rejected for each in (error, *error.causes))
    is_outage = error.retriable and not is_refused
    return f"{error}." + (" Is a majority of the brokers running?" if is_outage else "")
