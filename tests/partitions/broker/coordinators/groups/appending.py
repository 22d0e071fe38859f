"""A partition of the offsets topic, with its writers."""

from collections.abc import Callable
from functools import partial
from heapq import heappop
from random import Random
from typing import Any

import pytest

from partitions.broker.coordinators.groups import records
from partitions.broker.coordinators.groups.classic.messages import GroupSnapshot
from partitions.broker.coordinators.groups.offsets import CommittedGroups
from partitions.broker.coordinators.groups.records import (
    CommittedOffset,
    GroupKey,
    GroupValue,
    Key,
    OffsetKey,
    encode_group,
)
from partitions.broker.coordinators.runtime.appending import Appender
from partitions.broker.coordinators.runtime.guard import CoordinatorGuard
from partitions.broker.coordinators.runtime.loading import Loader
from partitions.broker.coordinators.runtime.open_changes import OpenChanges, Producer
from partitions.broker.coordinators.runtime.state import StateChange
from partitions.broker.replicas.interface import AppendOutcome
from partitions.broker.storage import TransactionEnd
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from partitions.protocol.records import (
    BatchHeader,
    ControlType,
    EndTxnMarker,
    build_end_txn_marker,
    parse_header,
)
from tests.kits.broker.fakes import FakeReplica, ManualReactor


def members(number: int) -> bytes:
    """A group's record."""
    return encode_group(GroupValue(GroupSnapshot("consumer", number, None, None), number))


class Log(FakeReplica):
    """Entries are committed one by one, in order, trims included; appends may be refused."""

    def __init__(self, random: Random) -> None:
        super().__init__(CONSUMER_OFFSETS, bytes(16), 0, 1)
        self.random = random
        self.refusing = 0.0
        self.entries: list[tuple[int, Callable[[], None]]] = []
        """(high watermark once committed, what to do then)."""

    def append(
        self,
        batch: memoryview,
        header: BatchHeader,
        *,
        acks: int,
        on_done: Callable[[AppendOutcome], None],
        writer: object = None,
    ) -> AppendOutcome | None:
        if self.random.random() < self.refusing:
            raise KafkaError(ErrorCode.REQUEST_TIMED_OUT, "overloaded")
        super().append(batch, header, acks=acks, on_done=on_done)
        base, end, done = self.waiting.pop()
        outcome = AppendOutcome(ErrorCode.NONE, base, -1, self.log_start_offset)
        self.entries.append((end, partial(done, outcome)))
        return None

    def end_transaction(
        self, end: TransactionEnd, on_done: Callable[[AppendOutcome], None]
    ) -> None:
        kind = ControlType.COMMIT if end.commits else ControlType.ABORT
        marker = build_end_txn_marker(
            EndTxnMarker(kind, 1), producer_id=end.producer_id, producer_epoch=0, timestamp=1
        )
        self.append(memoryview(marker), parse_header(marker), acks=-1, on_done=on_done)

    def commit_first(self) -> None:
        """One more entry."""
        if self.entries:
            self.high_watermark, done = self.entries.pop(0)
            done()


class Loose(ManualReactor):
    """Timers fall due at any moment of a pass, not only at its end."""

    def __init__(self, random: Random) -> None:
        super().__init__()
        self.drawn = random

    def advance(self, duration_us: int) -> None:
        end = self._now + duration_us
        while self._heap and self._heap[0][0] <= end:
            self._now, _, timer = heappop(self._heap)
            if timer.callback is not None:
                timer.callback()
            if self.drawn.random() < 0.5:
                self.settle()
        self._now = end


class Partition:
    """A log with what writes it, and clients that know what they were told."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.reactor = Loose(self.random)
        self.log = Log(self.random)
        self.log.max_message_bytes = 600
        self.books = CommittedGroups()
        self.open = OpenChanges(self.books.apply, records.size_of)
        guard = CoordinatorGuard(self.reactor, "coordinator", pytest.fail)
        self.appender = Appender(self.log, guard, records, self.open, self._lost)
        self.count = 0
        self.acknowledged: dict[Key, int] = {}
        """The last change of each key that was acknowledged, by its number."""

    def _lost(self) -> None:
        raise AssertionError("nothing was lost")

    def change(self) -> None:
        """A client changes a few keys."""
        self.count += 1
        group = f"g{self.random.randrange(4)}"
        changes = []
        for partition in self.random.sample(range(5), self.random.randint(1, 3)):
            offset = CommittedOffset(self.count, -1, "m" * self.random.randrange(40), 1)
            gone = self.random.random() < 0.2
            changes.append(StateChange(OffsetKey(group, "t", partition), None if gone else offset))
        if self.random.random() < 0.2:
            changes.append(StateChange(GroupKey(group), members(self.count)))
        self.appender.submit(changes, partial(self._done, changes, self.count))

    def change_in_transaction(self) -> None:
        """A producer changes a few keys, or ends its transaction."""
        producer = Producer(self.random.randrange(3), 0)
        if self.random.random() < 0.4:
            end = TransactionEnd(producer.id, 0, 1, self.random.random() < 0.7)
            self.appender.end_transaction(end, lambda error: None)
            return
        self.count += 1
        offset = CommittedOffset(self.count, -1, "", 1)
        keys = [OffsetKey("g0", "t", self.random.randrange(5)) for _ in range(2)]
        changes = [StateChange(key, offset) for key in keys]
        self.appender.submit(changes, lambda error: None, producer)

    def _done(self, changes: list[StateChange], number: int, error: ErrorCode) -> None:
        if error is ErrorCode.NONE:
            self.acknowledged.update({change.key: number for change in changes})

    def reload(self) -> tuple[CommittedGroups, OpenChanges]:
        """What a new leader would know."""
        books, reactor = CommittedGroups(), ManualReactor()
        transactions = OpenChanges(books.apply, records.size_of)
        ended: list[str] = []
        Loader(
            self.log,
            reactor.call_soon,
            records,
            transactions,
            iter(()),
            lambda: ended.append("done"),
            ended.append,
        ).start()
        while not ended:
            reactor.settle()
        assert ended == ["done"]
        return books, transactions

    def check(self) -> None:
        reloaded, transactions = self.reload()
        assert list(transactions.items()) == list(self.open.items())
        assert contents(reloaded) == contents(self.books)
        assert reloaded.live_bytes == self.books.live_bytes
        for key, number in self.acknowledged.items():
            value = reloaded.value(key)
            if isinstance(value, CommittedOffset) and key.group != "g0":
                assert value.offset >= number, "only transactions may go back"


def contents(books: CommittedGroups) -> dict[Key, Any]:
    return {key: books.value(key) for key in sorted(books.keys(), key=repr)}
