"""A share partition as it would be without ranges: a state for each record. It checks the real one
after every step of a random history."""

from itertools import count
from random import Random
from typing import NamedTuple

import pytest

from partitions.broker.coordinators.groups.share.share_partition import (
    Acknowledgement,
    AcknowledgeType,
    DurableState,
    RecordState,
    ShareLimits,
    SharePartition,
    ShareRead,
    StateBatch,
)
from partitions.protocol.errors import KafkaError

AVAILABLE, ACQUIRED, ACKNOWLEDGED, ARCHIVING, ARCHIVED = RecordState
MEMBERS = ("a", "b", "c")
LIMITS = ShareLimits(record_locks=40, deliveries=4, lock_us=100)


class Record(NamedTuple):
    """The expected state of a record."""

    state: RecordState = AVAILABLE
    deliveries: int = 0
    member: str = ""
    until_us: int = 0
    rejected: bool = False
    isolated: bool = False
    renewed: bool = False

    def lost(self, limits: ShareLimits) -> Record:
        """After its member has left, or its lock has ended."""
        is_last = self.deliveries >= limits.deliveries
        if limits.dead_letters and is_last and not self.isolated:
            return Record(AVAILABLE, self.deliveries - 1, isolated=True)
        if limits.dead_letters and self.deliveries == limits.deliveries - 1:
            return Record(AVAILABLE, self.deliveries, isolated=True)
        return self.returned(limits)

    def returned(self, limits: ShareLimits) -> Record:
        """After a delivery that has failed."""
        if self.deliveries >= limits.deliveries:
            return Record(ACQUIRED, self.deliveries)
        return Record(AVAILABLE, self.deliveries)

    def decided(self, limits: ShareLimits) -> Record:
        """After it has waited for current limits."""
        if not self.rejected and self.deliveries < limits.deliveries:
            return Record(AVAILABLE, self.deliveries)
        if limits.dead_letters:
            return Record(ARCHIVING, self.deliveries, rejected=self.rejected)
        return Record(ARCHIVED)

    def undone(self) -> Record:
        """After a delivery that does not count."""
        return Record(AVAILABLE, self.deliveries - 1)


class History:
    """A random history of one partition."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.now_us = 0
        self.log: list[tuple[int, int]] = []
        """Batches with records."""
        self.gaps: set[int] = set()
        """Offsets in these batches without a record."""
        self.log_end = 0
        self.log_start = 0
        self.records: dict[int, Record] = {}
        """Records that were delivered, or are done."""
        self.limits = LIMITS._replace(dead_letters=seed % 2 == 1)
        self.partition = SharePartition(DurableState(0), self.limits)
        self._start = 0
        self.stored = DurableState(0)

    def play(self, steps: int) -> None:
        """Any step may come at any time."""
        choices = (
            [self.produce] * 3
            + [self.fetch] * 6
            + [self.acknowledge] * 6
            + [self.write_dead_letters, self.decide] * 2
            + [self.wait, self.leave, self.lose_leader, self.delete]
        )
        for _ in range(steps):
            self.random.choice(choices)()
            self.check()

    # --- steps

    def produce(self) -> None:
        """Batches, and offsets without records."""
        first = self.log_end + self.random.choice((0, 0, 0, 3, 45))
        self.log_end = first + self.random.randint(1, 12)
        self.log.append((first, self.log_end - 1))
        if self.random.random() < 0.3:
            self.gaps.update([n for n in range(first, self.log_end) if self.random.random() < 0.5])

    def fetch(self) -> None:
        """The next records for a member."""
        partition, offset = self.partition, self.partition.next_offset()
        if offset is None or offset >= self.log_end:
            return
        found = [batch for batch in self.log if batch[1] >= offset][: self.random.randint(1, 4)]
        end = found[-1][1] + 1 if found else self.log_end
        present = {n for a, b in found for n in range(a, b + 1)} - self.gaps
        window = range(partition.start, partition.end)
        free_slots = 40 - sum(self.expected(n).state is not ARCHIVED for n in window)
        for n in range(offset, end):
            free_slots -= n in present and n not in window
            if free_slots < 0:
                break
            if n not in present and self.expected(n).state is AVAILABLE:
                self.records[n] = Record(ARCHIVED)
        member, most = self.random.choice(MEMBERS), self.random.randint(1, 20)
        read = ShareRead(
            offset, end, found, [(n, n) for n in sorted(self.gaps) if offset <= n < end]
        )
        exactly = self.random.random() < 0.5
        acquired = partition.acquire(member, self.now_us, read, most, exactly=exactly)
        count = 0
        for first, last, deliveries in acquired:
            for each in range(first, last + 1):
                before = self.expected(each)
                assert (before.state, before.deliveries + 1) == (AVAILABLE, deliveries), each
                assert not before.isolated or acquired == [(each, each, deliveries)]
                locked = Record(ACQUIRED, deliveries, member, self.now_us + 100)
                self.records[each] = locked._replace(isolated=before.isolated)
                count += 1
        assert count <= most or not exactly
        assert all(n in present for first, last, _ in acquired for n in range(first, last + 1))
        assert partition.size <= 40

    def acknowledge(self) -> None:
        """Mostly a member's own records."""
        if partition_is_empty(self.partition):
            return
        first = self.random.randint(max(0, self.partition.start - 3), self.partition.end)
        member, last = self.expected(first).member or "a", first
        while self.expected(last + 1).member == member and self.random.random() < 0.9:
            last += 1
        kinds = list(AcknowledgeType)
        many = self.random.random() < 0.5
        types = self.random.choices(kinds, k=last + 1 - first if many else 1)
        touched = [n for n in range(first, last + 1) if n >= self.log_start]
        held = [self.expected(n) for n in touched]
        allowed = all((each.state, each.member) == (ACQUIRED, member) for each in held)
        sent = [Acknowledgement(first, last, types)]
        if not allowed:
            with pytest.raises(KafkaError, match="no lock"):
                self.partition.acknowledge(member, self.now_us, sent)
            return
        self.partition.acknowledge(member, self.now_us, sent)
        for each in touched:
            self._end(each, types[each - first if len(types) > 1 else 0])

    def _end(self, offset: int, kind: AcknowledgeType) -> None:
        record = self.records[offset]
        if kind is AcknowledgeType.RENEW:
            self.records[offset] = record._replace(until_us=self.now_us + 100, renewed=True)
        elif kind is AcknowledgeType.RELEASE:
            self.records[offset] = record.returned(self.limits)
        elif kind is AcknowledgeType.UNUSED:
            self.records[offset] = record.undone()._replace(isolated=record.isolated)
        elif kind is AcknowledgeType.REJECT:
            self.records[offset] = Record(ACQUIRED, record.deliveries, rejected=True)
        else:
            self.records[offset] = Record(ARCHIVED)

    def wait(self) -> None:
        """Some locks end."""
        self.now_us += self.random.randint(1, 120)
        ended = [n for n, each in self._acquired() if each.member and each.until_us <= self.now_us]
        assert self.partition.expire(self.now_us) == bool(ended)
        for each in ended:
            self.records[each] = self.records[each].lost(self.limits)

    def leave(self) -> None:
        """A member closes its session."""
        member = self.random.choice(MEMBERS)
        held = [n for n, each in self._acquired() if each.member == member]
        assert self.partition.release(member, 0) == bool(held)
        for each in held:
            self.records[each] = self.records[each].lost(self.limits)

    def lose_leader(self) -> None:
        """The next leader continues with the durable state."""
        self.stored = self.partition.durable()
        self.partition = SharePartition(self.stored, self.limits)
        self.partition.trim(self.log_start)
        for offset, record in self._acquired():
            self.records[offset] = record.undone()
        for offset, record in self.records.items():
            self.records[offset] = record._replace(rejected=False, isolated=False)

    def decide(self) -> None:
        """The limits are current, and may allow more deliveries."""
        self.limits = self.limits._replace(deliveries=self.random.choice((4, 4, 5)))
        self.partition.limits = self.limits
        self.partition.decide(self.partition.take_undecided(), 0)
        for offset, record in self._acquired():
            if not record.member:
                self.records[offset] = record.decided(self.limits)

    def write_dead_letters(self) -> None:
        """Some of the dead letters are durable."""
        missing = [n for n, each in self.records.items() if each.state is ARCHIVING]
        missing = sorted([n for n in missing if n >= self.log_start])
        failed = self.partition.failed
        assert [n for each in failed for n in range(each.first, each.last + 1)] == missing
        if failed:
            end = self.random.randint(failed[0].first, failed[-1].last + 1)
            self.partition.archive(failed, end)
            self.records.update({n: Record(ARCHIVED) for n in missing if n < end})

    def delete(self) -> None:
        """The log's start moves."""
        if self.random.random() < 0.2:
            start = self.random.randint(self.log_start, self.log_end)
            missed = sum(not self.expected(n).state.is_done for n in range(self.log_start, start))
            assert self.partition.durable().open_before(start) == missed
            first = next(n for n in count(start) if not self.expected(n).state.is_done)
            assert self.partition.durable().first_open(start) == first
            assert self.partition.trim(start) == missed
            self.log_start = start

    # --- checks

    def expected(self, offset: int) -> Record:
        """The state of a record."""
        if offset < self.log_start:
            return Record(ARCHIVED)
        return self.records.get(offset, Record())

    def _acquired(self) -> list[tuple[int, Record]]:
        return [
            (n, each)
            for n, each in self.records.items()
            if each.state is ACQUIRED and n >= self.log_start
        ]

    def check(self) -> None:
        """Every record has the expected state, and the window begins at the first that is not
        done."""
        partition = self.partition
        while self.expected(self._start).state.is_done:
            self._start += 1
        assert partition.start == self._start
        at = partition.start
        for each in partition._ranges:
            assert each.first == at <= each.last
            at = each.last + 1
            assert {self.expected(n) for n in range(each.first, at)} == {Record(*each[2:])}, each
        assert at == partition.end
        assert len(partition) <= 2 * partition.size
        assert all(n < at for n, _ in self._acquired())
        deadlines = [each.until_us for _, each in self._acquired() if each.member]
        assert partition.deadline == min(deadlines, default=None)
        assert all(isinstance(each, StateBatch) for each in partition.durable().batches)
        if len(partition) % 3:  # Otherwise the changes of several steps add up.
            self.stored = self.stored.updated(partition.take_changes())
            assert self.stored == partition.durable()


def partition_is_empty(partition: SharePartition) -> bool:
    """Has the window no records?"""
    return partition.start == partition.end
