"""The epochs of a share partition's state start again, and what they have fenced stays fenced."""

import pytest

from jepsen.mutants import MUTANTS
from partitions.broker.coordinators.groups.share import state_records
from partitions.broker.coordinators.groups.share.share_partition import (
    DurableState,
    RecordState,
    StateBatch,
)
from partitions.broker.coordinators.groups.share.state_records import (
    EPOCH_MAX,
    EPOCH_RESTART,
    ShareKey,
    ShareSnapshot,
    UpdateKey,
)
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import SHARE_GROUP_STATE
from partitions.protocol.records import Record, build_batch, iter_records, stamp
from tests.kits.broker.groups import go_on
from tests.partitions.broker.api.share_groups.kit import GROUP, Member, error_of, sharing

KEY = ShareKey(GROUP, b"t".ljust(16, b"\0"), 0)
LEADER = 4


def acknowledged(*offsets):
    return DurableState(0, tuple(StateBatch(n, n, RecordState.ACKNOWLEDGED, 0) for n in offsets))


def old(snapshot_epoch, state_epoch=0, state=None):
    return ShareSnapshot(state or acknowledged(), 0, state_epoch, LEADER, snapshot_epoch)


def log_of(*records):
    """One batch for each record, so that a failover can keep any prefix."""
    batches = [build_batch([each._replace(offset=-1)], base_timestamp=1) for each in records]
    for offset, batch in enumerate(batches):
        stamp(memoryview(batch), offset, 0)
    return [bytes(each) for each in batches]


def record_of(value, key=KEY):
    return Record(key=state_records.encode_key(key), value=state_records.encode_value(value))


class Broker:
    """Leads topic `t`, and coordinates a log that has `records`."""

    def __init__(self, *records):
        self.services, self.topic = sharing()
        self.topic.leader_epoch = LEADER
        (self.replica,) = [
            each for each in self.services.replicas.values() if each.topic == SHARE_GROUP_STATE
        ]
        self.replica.batches = log_of(*records)
        self.replica.end_offset = self.replica.high_watermark = len(records)
        self.load()

    def load(self):
        self.replica.leader_epoch += 1
        self.services.share_states.leadership(self.replica)
        self.services.reactor.settle()
        self.coordinator = self.services.share_states.at(0)

    @property
    def stored(self):
        return self.coordinator.committed[KEY]

    @property
    def records(self):
        return [record for batch in self.replica.batches for record in iter_records(batch)]

    def ask(self, name, *arguments, **how):
        errors = []
        act = getattr(self.coordinator, name)
        act(KEY, *arguments, lambda error, *state: errors.append(error), **how)
        go_on(self.services)
        (error,) = errors
        return error


def updated_past_the_restart():
    """Offsets 1, 3 and 5 are acknowledged in updates, of which the last restarts the epoch."""
    broker = Broker(record_of(old(EPOCH_RESTART - 3)))
    for epoch, offset in enumerate((1, 3, 5), EPOCH_RESTART - 2):
        assert not broker.ask("write", old(epoch, 0, acknowledged(offset)), is_update=True)
    return broker


def test_the_snapshot_epoch_restarts_in_a_full_snapshot():
    broker = updated_past_the_restart()
    broker.load()
    assert broker.stored[:5] == old(0, 1, acknowledged(1, 3, 5))[:5]
    assert not broker.ask("write", old(1, 1, acknowledged(7)), is_update=True)
    broker.load()
    assert broker.stored.state == acknowledged(1, 3, 5, 7)


def delayed_write_after_a_restart():
    broker = updated_past_the_restart()
    broker.load()
    return broker.ask("write", old(EPOCH_RESTART - 1))


def delayed_write_after_the_last_reset():
    broker = Broker(record_of(old(7, EPOCH_MAX)))
    assert not broker.ask("begin_at", 5)
    broker.load()
    assert broker.stored.state == DurableState(5)
    return broker.ask("write", old(99, EPOCH_MAX))


DELAYED = {
    "wrap-the-snapshot-epoch": delayed_write_after_a_restart,
    "wrap-the-state-epoch": delayed_write_after_the_last_reset,
}


@pytest.mark.parametrize("mutant", DELAYED)
def test_a_delayed_write_is_fenced_and_would_win_if_the_epoch_simply_wrapped(mutant, monkeypatch):
    assert DELAYED[mutant]() is ErrorCode.FENCED_STATE_EPOCH
    MUTANTS[mutant].patch(monkeypatch)
    assert DELAYED[mutant]() is ErrorCode.NONE


def test_only_a_new_leader_restarts_the_state_epoch():
    broker = Broker(record_of(old(7, EPOCH_RESTART)))
    assert not broker.ask("read", LEADER)
    assert broker.stored.state_epoch == EPOCH_RESTART
    assert not broker.ask("read", LEADER + 1)
    assert broker.stored.state_epoch == 0
    assert broker.ask("write", old(99, EPOCH_RESTART)) is ErrorCode.FENCED_LEADER_EPOCH


@pytest.mark.parametrize("state_epoch", [0, EPOCH_MAX])
@pytest.mark.parametrize("is_reset", [False, True])
def test_a_state_without_any_epoch_left_is_served(state_epoch, is_reset):
    broker = Broker(record_of(old(EPOCH_MAX, state_epoch, DurableState(2))))
    if is_reset:
        assert not broker.ask("begin_at", 4)
    member, start = Member(broker.services, "a", 1), 4 if is_reset else 2
    assert member.fetch() == [(start, 9)]
    member.acknowledge(start, 9)
    assert error_of(member.receive()) == 0
    assert broker.stored.state == DurableState(10)


def test_members_keep_their_locks_across_a_restart():
    broker = Broker(record_of(old(EPOCH_RESTART - 5)))
    member = Member(broker.services, "a", 1)
    assert member.fetch() == [(0, 9)]
    for offset in range(10):
        member.acknowledge(offset, offset)
        assert error_of(member.receive()) == 0
    assert (broker.stored.state, broker.stored.state_epoch) == (DurableState(10), 1)


@pytest.mark.parametrize("end", [4, 5, 6])
def test_a_coordinator_takes_over_in_the_middle_of_a_restart(end):
    """The log may end anywhere between the full snapshot and the last update's tombstone."""
    records = updated_past_the_restart().records
    assert [each.value is None for each in records[3:]] == [False, True, True]
    broker = Broker(*records[:end])
    assert broker.ask("write", old(EPOCH_RESTART - 1)) is ErrorCode.FENCED_STATE_EPOCH
    assert not broker.ask("write", old(1, 1, acknowledged(7)), is_update=True)
    broker.load()
    assert broker.stored.state == acknowledged(1, 3, 5, 7)


def test_a_log_whose_updates_reach_the_last_epoch_is_served():
    """Releases up to 0.9.0 wrote such logs."""
    first, last = old(EPOCH_MAX - 1, 0, acknowledged(1)), old(EPOCH_MAX)
    updates = record_of(first, UpdateKey(*KEY, 0)), record_of(last, UpdateKey(*KEY, 1))
    broker = Broker(record_of(old(EPOCH_MAX - 2)), *updates)
    assert broker.stored.snapshot_epoch == EPOCH_MAX
    assert Member(broker.services, "a", 1).fetch() == [(0, 0), (2, 9)]
    assert broker.ask("write", first) is ErrorCode.FENCED_STATE_EPOCH
