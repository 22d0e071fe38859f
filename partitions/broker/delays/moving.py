"""Moves delayed records that the target topic has refused to the end of the delay topic's log, so
that retention can delete the old segments.

The order of the steps makes a crash between any two of them harmless:

1. The leader appends a copy of each record, in a batch that is never indexed for delivery. Nothing
   reads the copy yet.
2. When the copy is committed, the leader stores its offset in the list of refused records (see
   `kept`).
3. When that change is committed, the leader advances the log start offset.
"""

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from metadata.cluster.settings.kinds import PartitionWriter
from partitions.broker.delays.batches import stamp_kept
from partitions.broker.delays.control_entries import DeliveryRefusal
from partitions.broker.delays.index import DueIndex, WaitingRecord
from partitions.broker.delays.packing import pack
from partitions.broker.delays.state import LeaderState
from partitions.broker.replicas.interface import AppendOutcome
from partitions.broker.replicas.offline import storage_error
from partitions.protocol.errors import KafkaError
from raftlog.errors import CorruptLog, ReadFailed
from raftlog.seams import Reactor
from raftlog.tasks import Call, sleep, unblocked

READ_RECORDS_MAX: Final = 64
READ_BYTES_MAX: Final = 512 * 1024


async def read_kept(
    reactor: Reactor, state: LeaderState, index: DueIndex, rows: Sequence[DeliveryRefusal]
) -> dict[int, WaitingRecord | None]:
    """Read from the log the first few, and at least one, of the refused records that `rows`
    describes. Return them by their original offsets.

    A value is None if the log does not have the record. This may raise KafkaError or ReadFailed.
    """
    replica = state.replica

    async def read(row: DeliveryRefusal) -> WaitingRecord | None:
        state.check_current()
        try:
            record = index.stored_at(state.kept.rows.get(row.offset, row).stored_at)
        except CorruptLog as error:
            replica.group_handle.take_offline(str(error))
            raise storage_error(replica.topic, replica.partition) from error
        return None if record is None else record._replace(due_ms=row.due_ms, offset=row.offset)

    found: dict[int, WaitingRecord | None] = {}
    size = 0
    for row in rows[:READ_RECORDS_MAX]:
        record = await unblocked(partial(read, row))
        size += 0 if record is None else len(record.body)
        if found and size > READ_BYTES_MAX:
            break
        found[row.offset] = record
        await sleep(reactor, 0)
    return found


async def move_kept(reactor: Reactor, state: LeaderState, index: DueIndex, limit: int) -> None:
    """Copy the records below offset `limit` that the target topic has refused to the end of the
    log, and then advance the log start offset to `limit`.

    After a failure, the next retention check starts over.
    """
    replica = state.replica
    rows = sorted([row for row in state.kept.rows.values() if row.stored_at < limit])
    if len(rows) >= limit - replica.log.files_start:
        return  # The trim would free nothing else.
    with suppress(KafkaError, ReadFailed):
        while rows:
            found = await read_kept(reactor, state, index, rows)
            del rows[: len(found)]
            await _move(reactor, state, [each for each in found.values() if each is not None])
        await state.committed()
        # The copies may have made the last segment young, so retention would not ask again.
        replica.trim_to(min(limit, replica.kept_from()))


async def _move(reactor: Reactor, state: LeaderState, records: list[WaitingRecord]) -> None:
    replica, first = state.replica, state.replica.end_offset
    batches = [pack([record], replica.max_message_bytes).data for record in records]
    for batch in batches:
        stamp_kept(batch, reactor.wall_ms())
    append = partial(replica.append_imported, batches, writer=PartitionWriter.DELIVERY)
    outcome = await Call[AppendOutcome](append)
    if outcome.error:
        raise KafkaError(
            outcome.error,
            "the delay topic could not commit new copies of the records that its target topic "
            "refused",
        )
    rows = state.kept.rows
    state.keep(
        [
            rows[record.offset]._replace(stored_at=stored_at)
            for stored_at, record in enumerate(records, first)
            if record.offset in rows
        ]
    )
