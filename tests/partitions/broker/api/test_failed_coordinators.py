"""A coordinator that raises answers its waiting requests, and writes nothing more."""

from contextlib import contextmanager

import pytest
from structlog.testing import capture_logs

from partitions.broker.coordinators.groups import records
from partitions.broker.coordinators.groups.classic.group import ClassicGroup
from partitions.broker.coordinators.groups.share import state_records
from partitions.broker.coordinators.groups.share.state_records import ShareKey
from partitions.broker.coordinators.runtime.coordinator import CoordinatorState
from partitions.broker.coordinators.runtime.coordinators import HANDOVER_US
from partitions.broker.coordinators.runtime.open_changes import OpenChanges
from partitions.broker.coordinators.transactions import records as transaction_records
from partitions.broker.ops.outages import of_failed_coordinators
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.boundary import watching
from tests.kits.broker.client import Client
from tests.kits.broker.groups import (
    MEMBER,
    SESSION_MS,
    SUBSCRIPTION,
    ask,
    commit_request,
    coordinating,
    go_on,
    group_record,
)
from tests.kits.broker.transactions import (
    NAME,
    OPEN,
    coordinate,
    transaction_record,
    transaction_requests,
)
from tests.partitions.broker.api import ordinary

HEARTBEAT = wire.heartbeat.HeartbeatRequest(group_id="g", generation_id=1, member_id=MEMBER)


@contextmanager
def raising(owner, name):
    """`owner.name` raises whenever it is called, which makes one coordinator fail."""
    with pytest.MonkeyPatch.context() as patch, watching(expected="coordinator") as contained:
        patch.setattr(owner, name, lambda *arguments: 1 / 0)
        yield
    assert len(contained) == 1


def sent(services, version, body):
    client = Client(services)
    client.send(body.API_KEY, version, body)
    return client


def answer_of(client):
    ((_, answer),) = client.receive()
    return answer


def listing_of(services):
    client = sent(services, 4, wire.list_groups.ListGroupsRequest())
    services.reactor.advance(100_000)
    return answer_of(client)


def error_of_commit(client):
    return answer_of(client).topics[0].partitions[0].error_code


@pytest.mark.parametrize(
    ("owner", "name", "is_proposed"),
    [
        (ClassicGroup, "check_commit", False),
        (records, "encode_value", False),
        (OpenChanges, "apply", True),
    ],
)
def test_a_commit_is_answered_as_after_a_failover(owner, name, is_proposed):
    services, replica = coordinating()
    with raising(owner, name):
        clients = [sent(services, 8, commit_request(group, (0, 5))) for group in "ab"]
        go_on(services)
    assert error_of_commit(clients[0]) == ErrorCode.NOT_COORDINATOR
    assert error_of_commit(clients[1]) in (
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
    )
    assert bool(replica.batches) == is_proposed


def test_the_requests_of_others_are_answered_and_their_queued_records_are_not_written():
    services, replica = coordinating(group_record("g"))
    protocols = [wire.join_group.JoinGroupRequestProtocol(name="range", metadata=SUBSCRIPTION)]
    join = wire.join_group.JoinGroupRequest(
        group_id="g", session_timeout=SESSION_MS, protocol_type="consumer", protocols=protocols
    )
    joining, written = sent(services, 3, join), replica.end_offset
    fetching = sent(services, 5, wire.offset_fetch.OffsetFetchRequest(group_id="g", topics=None))
    committing = sent(services, 8, commit_request("other", (0, 5)))
    assert services.groups.held.used > 0
    with raising(ClassicGroup, "heartbeat"):
        beating = sent(services, 4, HEARTBEAT)
        go_on(services)
    errors = [answer_of(each).error_code for each in (joining, fetching, beating)]
    assert {*errors, error_of_commit(committing)} == {ErrorCode.NOT_COORDINATOR}
    assert (replica.end_offset, services.groups.held.used) == (written, 0)


def test_a_timer_fails_its_coordinator_alone_and_no_listing_hides_that():
    services, _ = coordinating(group_record("g"), partitions=2)
    with raising(ClassicGroup, "tick"):
        services.reactor.advance(2_000 * SESSION_MS)
    by_state = services.groups.by_state()
    assert len(by_state[CoordinatorState.FAILED]) == len(by_state[CoordinatorState.ACTIVE]) == 1
    sent(services, 8, commit_request("c", (0, 5)))
    go_on(services)
    listed = listing_of(services)
    assert listed.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
    assert [each.group_id for each in listed.groups] == ["c"]


def test_the_log_names_the_sender_of_the_request():
    services, _ = coordinating(group_record("g"))
    with capture_logs() as lines:
        sent(services, 4, HEARTBEAT)
        with raising(ClassicGroup, "heartbeat"):
            sent(services, 4, HEARTBEAT)
        sent(services, 4, HEARTBEAT)
    (line,) = [each for each in lines if each["event"] == "a request has made a coordinator fail"]
    assert (line["api"], line["group_id"], line["user"]) == ("HEARTBEAT", "g", "ANONYMOUS")
    assert line["client_id"] and line["peer"]


def test_a_failure_is_still_reported_between_two_terms():
    services, replica = coordinating(group_record("g"))
    with raising(ClassicGroup, "heartbeat"):
        sent(services, 4, HEARTBEAT)
    replica.is_leader = False
    services.groups.leadership(replica)
    assert listing_of(services).error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE
    (warning,) = of_failed_coordinators(1, [services.groups])
    assert "an unexpected ZeroDivisionError" in warning.text
    with pytest.raises(KafkaError):
        services.groups.all()
    services.reactor.advance(HANDOVER_US)
    assert listing_of(services).error_code == ErrorCode.NONE


def test_the_requests_of_a_transaction_are_answered_and_no_listing_hides_the_failure():
    services, _ = coordinating()
    coordinate(services, transaction_record(OPEN))
    requests = transaction_requests(26)
    init = wire.init_producer_id.InitProducerIdRequest(
        transactional_id=NAME, transaction_timeout=1_000
    )
    with raising(transaction_records, "encode_value"):
        clients = [sent(services, 3, requests[26]()), sent(services, 4, init)]
        go_on(services)
    assert [answer_of(each).error_code for each in clients] == [ErrorCode.NOT_COORDINATOR] * 2
    listed = answer_of(sent(services, 0, transaction_requests(66)[66]()))
    assert listed.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE


def test_a_call_within_the_broker_is_answered_although_it_has_no_timeout():
    services, topic_id = ordinary.broker()
    errors = []
    services.share_groups.states.begin_at(ShareKey("g", topic_id, 0), 0, errors.append)
    with raising(state_records, "encode_key"):
        go_on(services)
    assert errors == [ErrorCode.NOT_COORDINATOR]


def test_a_request_that_comes_back_to_a_failed_coordinator_does_not_enter_it():
    services, _ = coordinating(group_record("g"))
    coordinator, errors = services.groups.find("g"), []
    with raising(ClassicGroup, "heartbeat"):
        sent(services, 4, HEARTBEAT)
    assert coordinator.delete("missing", errors.append) is ErrorCode.NONE
    assert errors == [ErrorCode.NOT_COORDINATOR]


def test_no_answered_or_abandoned_request_is_remembered():
    services, _ = coordinating(group_record("g"))
    ask(services, 8, 8, commit_request("other", (0, 5)))
    ask(services, 8, 8, commit_request("g", (0, 5), generation_id_or_member_epoch=7))  # refused
    sync = wire.sync_group.SyncGroupRequest(group_id="g", generation_id=1, member_id=MEMBER)
    ask(services, 14, 3, sync)
    protocols = [wire.join_group.JoinGroupRequestProtocol(name="range", metadata=SUBSCRIPTION)]
    join = wire.join_group.JoinGroupRequest(
        group_id="g", session_timeout=SESSION_MS, protocol_type="consumer", protocols=protocols
    )
    joining, guard = sent(services, 3, join), services.groups.find("g").guard
    assert len(guard._waiting) == 1
    joining.session.close()
    assert not guard._waiting
