"""ShareFetch and ShareAcknowledge: from the partition's leader to the durable state."""

from math import inf

import pytest

from partitions.broker.coordinators.groups.share.share_partition import (
    AcknowledgeType,
    DurableState,
)
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from partitions.broker.security import Operation
from partitions.broker.storage import AbortedTransaction
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import SHARE_GROUP_STATE
from partitions.protocol.records import (
    ControlType,
    EndTxnMarker,
    Record,
    build_batch,
    build_end_txn_marker,
    parse_header,
    stamp,
)
from tests.kits.broker.fakes import Denying, FakeReplica, FakeServices
from tests.kits.broker.groups import go_on
from tests.partitions.broker.api.share_groups.kit import (
    ACKNOWLEDGE,
    GROUP,
    A,
    Member,
    error_of,
    sharing,
    spans,
)

ACCEPT, RELEASE, REJECT, RENEW = list(AcknowledgeType)[1:5]
T = b"t".ljust(16, b"\0")


def durable(services: FakeServices) -> DurableState:
    """What the next leader would read."""
    (coordinator,) = services.share_states.all()
    snapshot = coordinator.committed[ShareKey(GROUP, T, 0)]
    return snapshot.state


def test_members_share_a_partition() -> None:
    services, _ = sharing()
    first, second = Member(services, "a", 1), Member(services, "b", 2)
    assert first.fetch(records=4) == [(0, 3)]
    assert second.fetch(records=4) == [(4, 7)]
    assert first.fetch((0, 3, ACCEPT)) == [(8, 9)]
    assert durable(services).start == 4


def test_an_acknowledgement_is_answered_when_it_is_durable() -> None:
    services, _ = sharing()
    member = Member(services, "a", 1)
    member.fetch()
    member.acknowledge(0, 9)
    services.reactor.settle()
    assert member.client.receive() == []
    assert durable(services).start == 0
    assert error_of(member.receive()) == 0
    assert durable(services).start == 10


def test_a_member_that_is_gone_leaves_its_records() -> None:
    services, _ = sharing()
    member, other = Member(services, "a", 1), Member(services, "b", 2)
    assert member.fetch() == [(0, 9)]
    other.send_fetch()
    go_on(services)
    assert other.client.receive() == []
    member.client.session.close()
    assert spans(other.receive()) == [(0, 9)]


def test_locks_end() -> None:
    services, _ = sharing()
    member, other = Member(services, "a", 1), Member(services, "b", 2)
    member.fetch()
    other.fetch(wait=0)
    member.acknowledge(5, 9, RENEW)
    assert error_of(member.receive()) == 0
    services.reactor.advance(29_000_000)
    member.acknowledge(7, 9, RENEW)
    assert error_of(member.receive()) == 0
    services.reactor.advance(1_000_000)
    assert other.fetch() == [(0, 6)]
    member.acknowledge(0, 0)
    assert error_of(member.receive()) == ErrorCode.INVALID_RECORD_STATE


def test_a_long_poll_ends_with_new_records() -> None:
    services, replica = sharing(records=0)
    member = Member(services, "a", 1)
    member.send_fetch()
    go_on(services)
    assert member.client.receive() == []
    replica.store()
    assert spans(member.receive()) == [(0, 0)]
    assert member.fetch(wait=0) == []


def test_a_fetch_with_acknowledgements_does_not_wait_for_records() -> None:
    services, _ = sharing()
    member = Member(services, "a", 1)
    assert member.fetch() == [(0, 9)]
    assert member.fetch((0, 9, ACCEPT)) == []
    assert durable(services).start == 10


def test_the_next_leader_continues() -> None:
    services, replica = sharing()
    member = Member(services, "a", 1)
    member.fetch()
    member.acknowledge(0, 4)
    member.receive()
    member.acknowledge(5, 6, RELEASE)
    replica.leader_epoch = 6
    services.share_groups.leadership(replica)
    assert error_of(member.receive()) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert Member(services, "b", 2).fetch() == [(5, 9)]


def test_an_earlier_leader_cannot_write() -> None:
    services, replica = sharing()
    member = Member(services, "a", 1)
    member.fetch()
    (coordinator,) = services.share_states.all()
    coordinator.read(ShareKey(GROUP, T, 0), replica.leader_epoch + 1, lambda error, value: None)
    member.acknowledge(0, 4)
    assert error_of(member.receive()) == ErrorCode.NOT_LEADER_OR_FOLLOWER
    assert durable(services).start == 0


def test_a_new_group_does_not_lose_its_start() -> None:
    services, replica = sharing()
    services.share_rules = services.share_rules._replace(first_age_ms=0)
    member = Member(services, "a", 1)
    assert member.fetch(wait=0) == []
    go_on(services)
    replica.store()
    replica.leader_epoch = 6
    services.share_groups.leadership(replica)
    assert Member(services, "b", 2).fetch() == [(10, 10)]


@pytest.mark.parametrize(
    "age_ms, spans", [(0, []), (1000, []), (1_700_000_000_000, [(7, 9)]), (inf, [(0, 9)])]
)
def test_where_a_new_group_begins(age_ms: float, spans: list[tuple[int, int]]) -> None:
    services, _ = sharing(first_age_ms=age_ms)
    member = Member(services, "a", 1)
    member.fetch(wait=0)
    go_on(services)
    assert member.fetch(wait=0) == spans


def transaction(replica: FakeReplica, producer_id: int, ends: ControlType) -> None:
    """Two records of a producer, and the end of its transaction."""
    records = [Record(n, 0, None, b"v", ()) for n in range(2)]
    data = build_batch(
        records,
        base_timestamp=1,
        producer_id=producer_id,
        producer_epoch=0,
        base_sequence=0,
        transactional=True,
    )
    marker = build_end_txn_marker(
        EndTxnMarker(ends, 1), producer_id=producer_id, producer_epoch=0, timestamp=1
    )
    for batch in (data, marker):
        stamp(batch, replica.end_offset, replica.leader_epoch)
        replica.batches.append(bytes(batch))
        replica.end_offset += parse_header(batch).span
    replica.commit()


def test_only_records_of_committed_transactions() -> None:
    services, replica = sharing(records=0, read_committed=True)
    transaction(replica, 7, ControlType.ABORT)
    transaction(replica, 8, ControlType.COMMIT)
    replica.aborted = [AbortedTransaction(7, 0, 2, 0)]
    member = Member(services, "a", 1)
    assert member.fetch() == [(3, 4)]
    member.acknowledge(3, 4)
    assert error_of(member.receive()) == 0
    replica.store()
    assert member.fetch() == [(6, 6)]
    assert durable(services).start == 6


def test_the_state_s_coordinator_is_away_for_a_while() -> None:
    services, _ = sharing()
    member = Member(services, "a", 1)
    member.fetch()
    states = services.replicas[services.topics[SHARE_GROUP_STATE].topic_id, 0]
    states.is_leader = False
    services.share_states.leadership(states)
    member.acknowledge(0, 9)
    services.reactor.advance(1_000_000)
    assert member.client.receive() == []
    states.is_leader = True
    states.leader_epoch += 1
    services.share_states.leadership(states)
    services.reactor.advance(1_000_000)
    assert error_of(member.receive()) == 0
    assert durable(services).start == 10


def test_there_must_be_such_a_group() -> None:
    services, _ = sharing()
    member = Member(services, "a", 1, "made-up")
    member.send_fetch()
    assert error_of(member.receive()) == ErrorCode.GROUP_ID_NOT_FOUND
    assert len(services.share_groups) == 0


def test_session_epochs() -> None:
    services, _ = sharing()
    member = Member(services, "a", 1)
    member.epoch = 3
    member.send_fetch()
    assert member.receive().error_code == ErrorCode.SHARE_SESSION_NOT_FOUND
    member.epoch = 0
    member.fetch()
    member.epoch = 5
    member.send_fetch()
    assert member.receive().error_code == ErrorCode.INVALID_SHARE_SESSION_EPOCH


def test_too_many_sessions() -> None:
    services, _ = sharing()
    services.settings.share_sessions_max = 1
    Member(services, "a", 1).fetch()
    other = Member(services, "b", 2)
    other.send_fetch()
    services.reactor.settle()
    assert other.client.receive() == []
    services.reactor.advance(600_000)
    assert other.receive().error_code == ErrorCode.SHARE_SESSION_LIMIT_REACHED


@pytest.mark.parametrize(
    ("name", "error"),
    [(GROUP, ErrorCode.GROUP_AUTHORIZATION_FAILED), ("t", ErrorCode.TOPIC_AUTHORIZATION_FAILED)],
)
def test_permissions(name: str, error: ErrorCode) -> None:
    services, _ = sharing()
    services.authorizer = Denying((Operation.READ, name))
    member = Member(services, "a", 1)
    member.send_fetch()
    answer = member.receive()
    assert (answer.error_code or error_of(answer)) == error


def test_a_group_without_members_is_forgotten() -> None:
    services, _ = sharing()
    member = Member(services, "a", 1)
    member.fetch()
    member.acknowledge(0, 4)
    member.client.session.close()
    for _ in range(3):
        go_on(services)
    assert len(services.share_groups) == 0
    assert (
        len(services.for_shares.share_sessions)
        == services.for_shares.share_sessions.partitions
        == 0
    )
    assert durable(services).start == 5


def test_a_partition_is_acknowledged_once_in_a_request() -> None:
    services, _ = sharing()
    member = Member(services, "a", 1)
    member.fetch()
    batch = A.AcknowledgementBatch(first_offset=0, last_offset=0, acknowledge_types=[1])
    part = A.AcknowledgePartition(partition_index=0, acknowledgement_batches=[batch])
    topics = [A.AcknowledgeTopic(topic_id=b"t".ljust(16, b"\0"), partitions=[part, part])]
    member.client.send(
        ACKNOWLEDGE,
        2,
        A.ShareAcknowledgeRequest(**member.name, share_session_epoch=1, topics=topics),
    )
    assert member.receive().error_code == ErrorCode.INVALID_REQUEST
