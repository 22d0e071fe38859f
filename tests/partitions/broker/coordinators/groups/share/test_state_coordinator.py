"""The durable states of share groups, and who may write them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from partitions.broker.coordinators.groups.share import state_records as records
from partitions.broker.coordinators.groups.share.share_partition import (
    DurableState,
    RecordState,
    StateBatch,
)
from partitions.broker.coordinators.groups.share.state_records import (
    NO_OFFSET,
    ShareKey,
    ShareSnapshot,
)
from partitions.broker.coordinators.runtime.state import BadRecord, StateChange
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import build_batch, parse_header
from partitions.protocol.records.record import Record
from tests.kits.broker.fakes import FakeReplica
from tests.kits.broker.groups import go_on
from tests.partitions.broker.coordinators.groups.share.state_coordinator import KEY, Broker

STATE = DurableState(5, (StateBatch(7, 9, RecordState.ACKNOWLEDGED, 0),))
INT32, INT64 = st.integers(0, 2**31 - 1), st.integers(-1, 2**63 - 1)
BATCHES = st.builds(
    StateBatch, INT64, INT64, st.sampled_from(RecordState), st.integers(0, 2**15 - 1)
)
SNAPSHOTS = st.builds(
    ShareSnapshot,
    st.builds(DurableState, INT64, st.lists(BATCHES, max_size=5).map(tuple)),
    *[INT32] * 4,
    INT64,
    INT64,
    st.integers(0, 2**63 - 1),
)


@given(st.text(max_size=50), st.binary(min_size=16, max_size=16), INT32, SNAPSHOTS)
def test_a_record_is_read_as_it_was_written(
    group: str, topic_id: bytes, partition: int, value: ShareSnapshot
) -> None:
    change = StateChange(ShareKey(group, topic_id, partition), value)
    key, data = records.encode_key(change.key), records.encode_value(value)
    assert records.decode(key, data) == change
    assert records.is_as_written(key)
    batch = build_batch([Record(key=key, value=data)], base_timestamp=0)
    assert parse_header(batch).size <= 61 + records.size_of(change)


def test_kafka_s_bytes() -> None:
    """As kafka-dump-log of Kafka 4.4 reads and writes them."""
    assert records.encode_key(KEY).hex() == "0000" + "000167" + "74" * 16 + "00000003"
    value = ShareSnapshot(STATE, 3, 1, 2, 4, 6, 8)
    assert records.encode_value(value) == bytes.fromhex(
        "0000 00000004 00000001 00000002 0000000000000005 0000000000000006 0000000000000008"
        "02 0000000000000007 0000000000000009 02 0000 00 01 00 04 00000003"
    )


def test_kafka_s_updates_are_not_read() -> None:
    """They cannot be in a compacted log."""
    assert records.decode(b"\0\1" + records.encode_key(KEY)[2:], b"") is None
    with pytest.raises(BadRecord):
        records.decode(records.encode_key(KEY), b"\0\1")


@pytest.fixture
def broker() -> Broker:
    return Broker()


def test_the_state_survives_the_coordinator(broker: Broker) -> None:
    error, value = broker.read(4)
    assert error is ErrorCode.NONE
    assert value is not None
    assert value.state == DurableState(NO_OFFSET)
    assert broker.write(value._replace(state=STATE, snapshot_epoch=1)) is ErrorCode.NONE
    broker.load()
    _, value = broker.read(5)
    assert value is not None
    assert (value.state, value.leader_epoch) == (STATE, 5)


def test_earlier_leaders_are_excluded(broker: Broker) -> None:
    _, value = broker.read(4)
    assert value is not None
    broker.read(5)
    broker.load()
    assert broker.read(4) == (ErrorCode.FENCED_LEADER_EPOCH, None)
    late = value._replace(snapshot_epoch=9)
    assert broker.write(late) is ErrorCode.FENCED_LEADER_EPOCH


def test_a_read_that_is_not_committed_excludes_them_already(broker: Broker) -> None:
    _, value = broker.read(4)
    assert value is not None
    broker.coordinator.read(KEY, 5, lambda *answer: None)
    assert broker.write(value._replace(snapshot_epoch=9)) is ErrorCode.FENCED_LEADER_EPOCH


def test_a_delayed_write_does_not_replace_a_later_one(broker: Broker) -> None:
    _, value = broker.read(4)
    assert value is not None
    assert broker.write(value._replace(state=STATE, snapshot_epoch=2)) is ErrorCode.NONE
    assert broker.write(value._replace(snapshot_epoch=1)) is ErrorCode.INVALID_REQUEST
    assert broker.coordinator.of_group("g")[KEY].state == STATE


def test_an_administrator_sets_the_offset(broker: Broker) -> None:
    _, value = broker.read(4)
    assert value is not None
    errors: list[ErrorCode] = []
    broker.coordinator.begin_at(KEY, 100, errors.append)
    go_on(broker.services)
    assert errors == [ErrorCode.NONE]
    assert broker.write(value._replace(snapshot_epoch=9)) is ErrorCode.FENCED_STATE_EPOCH
    _, value = broker.read(4)
    assert value is not None
    assert value.state == DurableState(100)


def test_deleted_states(broker: Broker) -> None:
    _, value = broker.read(4)
    assert value is not None
    for _ in range(2):
        broker.coordinator.delete(KEY, lambda error: None)
        go_on(broker.services)
    assert broker.write(value._replace(snapshot_epoch=9)) is ErrorCode.INVALID_REQUEST


def test_states_of_deleted_topics_expire(broker: Broker) -> None:
    broker.read(4)
    broker.coordinator.expire()
    broker.services.catching_up.pop()(False)
    assert broker.coordinator.of_group("g")
    broker.coordinator.expire()
    broker.services.catching_up.pop()(True)
    go_on(broker.services)
    assert not broker.coordinator.of_group("g")


def test_a_state_that_is_newer_than_the_question_for_the_topics_stays(broker: Broker) -> None:
    broker.coordinator.expire()
    broker.read(4)
    broker.services.catching_up.pop()(True)
    go_on(broker.services)
    assert broker.coordinator.of_group("g")


def test_a_state_that_is_too_large(broker: Broker) -> None:
    replica: FakeReplica = broker.replica
    _, value = broker.read(4)
    assert value is not None
    replica.max_message_bytes = 50
    assert broker.write(value._replace(snapshot_epoch=9)) is ErrorCode.MESSAGE_TOO_LARGE


def test_updates_survive_the_coordinator_but_not_their_state(broker: Broker) -> None:
    _, value = broker.read(4)
    broker.write(value._replace(state=STATE, snapshot_epoch=1))
    failed = [StateBatch(10, 10, RecordState.AVAILABLE, count) for count in (1, 2)]
    for epoch, batch in enumerate(failed, 2):
        update = value._replace(state=DurableState(6, (batch,)), snapshot_epoch=epoch)
        assert broker.write(update, is_update=True) is ErrorCode.NONE
    assert (
        broker.write(update._replace(snapshot_epoch=5), is_update=True) is ErrorCode.INVALID_REQUEST
    )
    broker.load()
    assert broker.coordinator.get(KEY).state == DurableState(6, (*STATE.batches, failed[1]))
    broker.coordinator.delete(KEY, lambda error: None)
    broker.read(4)
    broker.write(value._replace(state=STATE, snapshot_epoch=1))
    broker.load()
    assert broker.coordinator.get(KEY).state == STATE
