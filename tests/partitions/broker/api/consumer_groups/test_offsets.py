"""FindCoordinator, OffsetCommit, OffsetFetch and OffsetDelete as a client meets them."""

from collections.abc import Callable
from typing import Any

import pytest

from partitions.broker.api import ControllerReply, ItemOutcome
from partitions.broker.api.discovery import find_coordinator
from partitions.broker.coordinators.groups import coordinator
from partitions.broker.coordinators.runtime.coordinators import partition_for
from partitions.broker.security import Operation
from partitions.broker.storage import TransactionEnd
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.internal_topics import CONSUMER_OFFSETS
from tests.kits.broker.bodies import classes_of
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import Denying, FakeReplica, FakeServices
from tests.kits.broker.groups import (
    SUBSCRIPTION,
    ask,
    commit_request,
    coordinating,
    fetched,
    go_on,
    group_record,
    offset_record,
)
from tests.kits.broker.transactions import (
    EPOCH,
    OPEN,
    PRODUCER,
    coordinate,
    transaction_record,
    transaction_requests,
)

F = wire.offset_fetch


def commit_errors(services: FakeServices, request: Any, version: int = 8) -> list[ErrorCode]:
    answer = ask(services, 8, version, request)
    return [ErrorCode(p.error_code) for t in answer.topics for p in t.partitions]


def test_what_is_committed_is_fetched_again() -> None:
    services, _ = coordinating()
    assert commit_errors(services, commit_request("g", (0, 5), (1, 7))) == [ErrorCode.NONE] * 2
    assert fetched(services, "g") == {0: 5, 1: 7}
    assert fetched(services, "other") == {}
    answer = ask(services, 9, 5, F.OffsetFetchRequest(group_id="g", topics=None))
    assert {part.metadata for part in answer.topics[0].partitions} == {"note"}


def test_saramas_commit_in_version_1_is_stored() -> None:
    services, _ = coordinating()
    assert commit_errors(services, commit_request("g", (0, 5)), version=1) == [ErrorCode.NONE]
    assert fetched(services, "g") == {0: 5}


def test_a_transaction_may_commit_offsets_of_a_group_without_naming_a_member() -> None:
    """Before version 3 it can't name one: aiokafka sends version 0."""
    services, _ = coordinating(group_record("busy"))
    coordinate(services, transaction_record(OPEN))
    request = transaction_requests(28)[28]()
    request.group_id = "busy"
    ((answer,),) = (topic.partitions for topic in ask(services, 28, 0, request).topics)
    assert answer.error_code == ErrorCode.NONE


def test_a_commit_that_was_admitted_to_a_transaction_does_not_follow_its_end() -> None:
    """Nobody would end the transaction that it begins, and the group would wait for ever."""
    services, replica = coordinating()
    answers: list[Callable[[ErrorCode], None]] = []

    def admit(*_: Any, adds: bool, done: Callable[[ErrorCode], None]) -> None:
        answers.append(done)

    services.admission.ask = admit  # type: ignore[method-assign]
    delayed, client = Client(services), Client(services)
    for each in (delayed, client):
        each.send(28, 3, transaction_requests(28)[28]())
    answers[1](ErrorCode.NONE)
    go_on(services)
    ends: list[ErrorCode] = []
    services.groups.at(0).end_transaction(TransactionEnd(PRODUCER, EPOCH, 1, True), ends.append)
    go_on(services)
    answers[0](ErrorCode.NONE)
    go_on(services)
    ((_, answer),) = delayed.receive()
    assert answer.topics[0].partitions[0].error_code == ErrorCode.INVALID_TXN_STATE
    assert len(replica.batches) == 1


def test_open_transactions_have_a_limited_part_of_the_memory(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Each keeps offsets of its own, until it ends."""
    monkeypatch.setattr(coordinator, "LIVE_BYTES_MAX", 1000)
    services, _ = coordinating(offset_record("empty", 0, 1))

    def admit(*_: Any, adds: bool, done: Callable[[ErrorCode], None]) -> None:
        done(ErrorCode.NONE)

    services.admission.ask = admit  # type: ignore[method-assign]
    codes = []
    for producer_id in range(30):
        request = transaction_requests(28)[28]()
        request.producer_id = producer_id
        codes.append(ask(services, 28, 3, request).topics[0].partitions[0].error_code)
    assert codes[0] == ErrorCode.NONE and codes[-1] == ErrorCode.POLICY_VIOLATION
    assert commit_errors(services, commit_request("empty", (0, 5))) == [ErrorCode.NONE]


def test_a_commit_is_answered_and_seen_when_it_is_committed_and_not_before() -> None:
    services, replica = coordinating()
    client = Client(services)
    client.send(8, 8, commit_request("g", (0, 5)))
    services.reactor.settle()
    assert replica.appended_acks == [-1]
    assert client.receive() == []
    other = Client(services)
    other.send(9, 5, F.OffsetFetchRequest(group_id="g", topics=None))
    services.reactor.settle()
    (confirmed,) = replica.confirms
    confirmed(True)
    ((_, before),) = other.receive()
    assert before.topics == []
    replica.commit()
    ((_, committed),) = client.receive()
    assert committed.topics[0].partitions[0].error_code == 0


def test_a_fetch_sees_what_its_connection_committed_before() -> None:
    services, _ = coordinating()
    client = Client(services)
    for offset in (5, 6):
        client.send(8, 8, commit_request("g", (0, offset)))
    client.send(9, 5, F.OffsetFetchRequest(group_id="g", topics=None))
    go_on(services)
    assert len(client.receive()) == 2
    go_on(services)
    ((_, answer),) = client.receive()
    assert answer.topics[0].partitions[0].committed_offset == 6


def test_one_batch_per_pass() -> None:
    services, replica = coordinating()
    client = Client(services)
    for number in range(5):
        client.send(8, 8, commit_request(f"g{number}", (0, number), (1, number)))
    services.reactor.settle()
    assert len(replica.batches) == 1
    replica.commit()
    assert len(client.receive()) == 5


@pytest.mark.parametrize("version", [1, 5, 9])
def test_a_deposed_leader_answers_no_fetch(version: int) -> None:
    """It may have been deposed without knowing it: nothing is answered from memory alone."""
    services, replica = coordinating(offset_record("g", 0, 7))
    client = Client(services)
    topics = [F.OffsetFetchRequestTopic(name="t", partition_indexes=[0])]
    many = [F.OffsetFetchRequestGroup(group_id="g", topics=None)] if version >= 8 else []
    client.send(9, version, F.OffsetFetchRequest(group_id="g", topics=topics, groups=many))
    services.reactor.settle()
    assert client.receive() == []
    (confirmed,) = replica.confirms
    confirmed(False)
    ((_, answer),) = client.receive()
    if version == 1:
        codes = [part.error_code for topic in answer.topics for part in topic.partitions]
    else:
        codes = [group.error_code for group in answer.groups] if many else [answer.error_code]
    assert codes == [ErrorCode.NOT_COORDINATOR]


def test_a_lost_leadership_answers_everybody() -> None:
    services, replica = coordinating()
    client = Client(services)
    client.send(8, 8, commit_request("g", (0, 5)))
    services.reactor.settle()
    client.send(8, 8, commit_request("g", (0, 6)))  # not appended yet
    replica.lose()
    services.groups.leadership(replica)
    services.reactor.settle()
    codes = [answer.topics[0].partitions[0].error_code for _, answer in client.receive()]
    assert codes == [ErrorCode.NOT_COORDINATOR] * 2
    assert commit_errors(services, commit_request("g", (0, 7))) == [ErrorCode.NOT_COORDINATOR]
    assert len(replica.batches) == 1


def test_an_append_whose_fate_is_unknown_ends_the_coordinator() -> None:
    """The log may hold the offset or not: a memory that says one of both must not be served."""
    services, replica = coordinating()
    client = Client(services)
    client.send(8, 8, commit_request("g", (0, 5)))
    services.reactor.settle()
    replica.lose()
    replica.is_leader = True
    client.send(9, 5, F.OffsetFetchRequest(group_id="g", topics=None))
    go_on(services)
    (_, committed), (_, answer) = client.receive()
    assert committed.topics[0].partitions[0].error_code == ErrorCode.NOT_COORDINATOR
    assert answer.error_code == ErrorCode.NOT_COORDINATOR


@pytest.mark.parametrize(
    "refusal, told",
    [
        (ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ErrorCode.REQUEST_TIMED_OUT, ErrorCode.COORDINATOR_NOT_AVAILABLE),
        (ErrorCode.KAFKA_STORAGE_ERROR, ErrorCode.NOT_COORDINATOR),
    ],
)
def test_an_append_that_is_refused(refusal: ErrorCode, told: ErrorCode) -> None:
    services, replica = coordinating()
    replica.refusal = KafkaError(refusal, "no")
    assert commit_errors(services, commit_request("g", (0, 5))) == [told]
    replica.refusal = None
    assert fetched(services, "g") == {}
    assert commit_errors(services, commit_request("g", (0, 6))) == [ErrorCode.NONE]
    assert fetched(services, "g") == {0: 6}


def test_partitions_are_refused_one_by_one() -> None:
    services, _ = coordinating()
    request = commit_request("g", (0, 5), (9, 5), (1, 6))
    request.topics[0].partitions[2].committed_metadata = "x" * 4097
    unknown = wire.offset_commit.OffsetCommitRequestTopic(
        name="gone", partitions=request.topics[0].partitions[:1]
    )
    request.topics.append(unknown)
    assert commit_errors(services, request) == [
        ErrorCode.NONE,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.OFFSET_METADATA_TOO_LARGE,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ]
    assert fetched(services, "g") == {0: 5}


def test_what_may_not_be_known_is_not_told() -> None:
    services, _ = coordinating(offset_record("g", 0, 7))
    services.authorizer = Denying((Operation.READ, "t"))
    assert commit_errors(services, commit_request("g", (0, 5))) == [
        ErrorCode.TOPIC_AUTHORIZATION_FAILED
    ]
    services.authorizer = Denying((Operation.DESCRIBE, "t"))
    assert fetched(services, "g") == {}
    services.authorizer = Denying((Operation.DESCRIBE, "g"), (Operation.READ, "g"))
    answer = ask(services, 9, 5, F.OffsetFetchRequest(group_id="g", topics=None))
    assert answer.error_code == ErrorCode.GROUP_AUTHORIZATION_FAILED
    assert commit_errors(services, commit_request("g", (0, 5))) == [
        ErrorCode.GROUP_AUTHORIZATION_FAILED
    ]


def test_commits_of_strangers_are_refused() -> None:
    """Version 9 has a code of its own for a group that does not exist."""
    services, _ = coordinating(group_record("g"))
    assert commit_errors(services, commit_request("g", (0, 5))) == [ErrorCode.UNKNOWN_MEMBER_ID]
    nobody = commit_request("new", (0, 5), member_id="x", generation_id_or_member_epoch=1)
    assert commit_errors(services, nobody, version=9) == [ErrorCode.GROUP_ID_NOT_FOUND]
    assert commit_errors(services, nobody, version=8) == [ErrorCode.ILLEGAL_GENERATION]


def delete_request(group: str) -> Any:
    m = wire.offset_delete
    part = m.OffsetDeleteRequestPartition(partition_index=0)
    topics = [m.OffsetDeleteRequestTopic(name="t", partitions=[part])]
    return m.OffsetDeleteRequest(group_id=group, topics=topics)


def test_a_group_that_had_offsets_only_is_deleted_after_them() -> None:
    """What an operator does who had offsets reset for a group that never came."""
    services, _ = coordinating(offset_record("g", 0, 5))
    delete_group = wire.delete_groups.DeleteGroupsRequest(groups_names=["g"])

    def codes() -> list[int]:
        return [result.error_code for result in ask(services, 42, 2, delete_group).results]

    for deleted in (True, False):
        assert ask(services, 47, 0, delete_request("g")).error_code == 0
        (coordinator,) = services.groups.all()
        assert list(coordinator.ids()) == ["g"]
        assert len(coordinator) == 1
        if deleted:
            assert codes() == [0]
        else:
            coordinator.expire()
        assert list(coordinator.ids()) == []
        assert codes() == [ErrorCode.GROUP_ID_NOT_FOUND]
        ask(services, 8, 8, commit_request("g", (0, 5)))


@pytest.mark.parametrize("leads, told", [(True, 0), (False, ErrorCode.NOT_COORDINATOR)])
def test_that_there_is_no_offset_is_told_by_the_leader_only(leads: bool, told: int) -> None:
    """A broker that was stopped while another one took commits does not know of them."""
    services, replica = coordinating(offset_record("g", 1, 7))
    client = Client(services)
    client.send(47, 0, delete_request("g"))
    services.reactor.settle()
    assert client.receive() == []
    (confirmed,) = replica.confirms
    confirmed(leads)
    ((_, answer),) = client.receive()
    assert answer.topics[0].partitions[0].error_code == told


def test_offsets_in_use_are_not_deleted() -> None:
    services, _ = coordinating(
        group_record("g"),
        offset_record("g", 0, 5),
        offset_record("idle", 0, 6),
        offset_record("idle", 1, 7),
    )

    def delete(group: str) -> Any:
        return ask(services, 47, 0, delete_request(group))

    subscribed = delete("g").topics[0].partitions[0].error_code
    assert subscribed == ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC
    assert delete("idle").topics[0].partitions[0].error_code == 0
    assert delete("none").error_code == ErrorCode.GROUP_ID_NOT_FOUND
    assert fetched(services, "g") == {0: 5}
    assert fetched(services, "idle") == {1: 7}


# --- who coordinates


def find(services: FakeServices, client: Client, *groups: str) -> list[Any]:
    m = wire.find_coordinator
    client.send(10, 4, m.FindCoordinatorRequest(coordinator_keys=list(groups)))
    services.reactor.settle()
    return [found for _, answer in client.receive() for found in answer.coordinators]


@pytest.mark.parametrize(
    "group, partition",
    [
        ("", 0),
        ("g", 3),
        ("my-group", 36),
        ("console-consumer-4711", 22),
        ("zażółć", 9),
        ("\U0001f600", 49),
    ],
)
def test_the_partition_is_javas_hash(group: str, partition: int) -> None:
    """The numbers are a JVM's `(group.hashCode() & 0x7fffffff) % 50`."""
    assert partition_for(group, 50) == partition


def test_the_leader_of_the_groups_partition_is_named() -> None:
    services, _ = coordinating(partitions=2)
    image = services.image().topic(CONSUMER_OFFSETS)
    assert image is not None
    other: FakeReplica = services.replicas[image.topic_id, partition_for("h", 2)]
    other.is_leader = False
    services.lead(other.group, 6, 2)
    found = find(services, Client(services), "g", "h")
    assert [(f.key, f.node_id, f.host, f.error_code) for f in found] == [
        ("g", 1, "host1", 0),
        ("h", 2, "host2", 0),
    ]
    services.lead(other.group, 7, 3)  # fenced
    (lost,) = find(services, Client(services), "h")
    assert (lost.error_code, lost.node_id) == (ErrorCode.COORDINATOR_NOT_AVAILABLE, -1)


def test_the_first_question_makes_the_topic_once() -> None:
    services = FakeServices()
    clients = [Client(services, connection_id=n) for n in range(3)]
    assert [find(services, client, "g") for client in clients] == [[], [], []]
    ((operation, arguments, on_reply),) = services.calls
    (item,) = arguments["items"]
    assert (operation, item["name"]) == ("create_topics", CONSUMER_OFFSETS)
    assert (item["partitions"], item["replication_factor"]) == (50, 3)
    assert item["configs"]["retention.ms"] == "-1"
    services.add_topic(CONSUMER_OFFSETS, 50)
    on_reply(ControllerReply(ErrorCode.NONE, None, (ItemOutcome(ErrorCode.NONE),)))
    for client in clients:
        ((_, answer),) = client.receive()
        assert answer.coordinators[0].error_code == 0


def test_a_topic_that_cannot_be_made_is_asked_for_again() -> None:
    services = FakeServices()
    client = Client(services)
    for _ in range(2):
        assert find(services, client, "g") == []
        refused = ItemOutcome(ErrorCode.INVALID_REPLICATION_FACTOR, "one broker only")
        services.calls.pop()[2](ControllerReply(ErrorCode.NONE, None, (refused,)))
        ((_, answer),) = client.receive()
        assert answer.coordinators[0].error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE


@pytest.mark.parametrize("key", [0, 19, 20, 21, 37, 3])
def test_clients_only_read_the_topic(key: int) -> None:
    services, replica = coordinating()
    m = classes_of(key)
    name = CONSUMER_OFFSETS
    part = m.PartitionProduceData(index=0, records=b"") if key == 0 else None
    makers: dict[int, Any] = {
        0: lambda: m.ProduceRequest(
            acks=-1, topic_data=[m.TopicProduceData(name=name, partition_data=[part])]
        ),
        19: lambda: m.CreateTopicsRequest(topics=[m.CreatableTopic(name=name)]),
        20: lambda: m.DeleteTopicsRequest(topic_names=[name], topics=[]),
        21: lambda: m.DeleteRecordsRequest(
            topics=[
                m.DeleteRecordsTopic(name=name, partitions=[m.DeleteRecordsPartition(offset=-1)])
            ]
        ),
        37: lambda: m.CreatePartitionsRequest(
            topics=[m.CreatePartitionsTopic(name=name, count=60, assignments=None)]
        ),
        3: lambda: m.MetadataRequest(
            topics=[m.MetadataRequestTopic(name=n) for n in (name, "__transaction_state")],
            allow_auto_topic_creation=True,
        ),
    }
    versions = {0: 9, 19: 5, 20: 5, 21: 2, 37: 3, 3: 9}
    answer = Client(services).ask(key, versions[key], makers[key]())
    assert services.calls == []
    assert replica.batches == []
    if key == 3:
        assert [(t.is_internal, t.error_code) for t in answer.topics] == [(True, 0), (False, 3)]
    else:
        assert str(ErrorCode.INVALID_TOPIC_EXCEPTION.value) in repr(answer)


def test_an_offset_that_is_to_be_kept_for_ever_is_kept() -> None:
    services, _ = coordinating()
    request = commit_request("g", (0, 5))
    request.retention_time = (1 << 63) - 1
    assert commit_errors(services, request, 4) == [ErrorCode.NONE]
    assert fetched(services, "g") == {0: 5}


def test_a_coordinator_is_found_once_and_not_for_too_many(monkeypatch: pytest.MonkeyPatch) -> None:
    services, _ = coordinating()
    types = wire.find_coordinator
    twice = types.FindCoordinatorRequest(key_type=0, coordinator_keys=["g", "h", "g"])
    found = ask(services, 10, 4, twice).coordinators
    assert [each.key for each in found] == ["g", "h"]
    monkeypatch.setattr(find_coordinator, "KEYS_MAX", 1)
    found = ask(services, 10, 4, twice).coordinators
    assert {each.error_code for each in found} == {ErrorCode.INVALID_REQUEST}


def test_metadata_is_measured_as_java_does() -> None:
    services, _ = coordinating()
    request = commit_request("g", (0, 5), (1, 5))
    fits, too_long = request.topics[0].partitions
    fits.committed_metadata, too_long.committed_metadata = "ü" * 4096, "🙂" * 2049
    assert commit_errors(services, request) == [ErrorCode.NONE, ErrorCode.OFFSET_METADATA_TOO_LARGE]


def test_offsets_of_other_topics_are_deleted_during_a_rebalance() -> None:
    services, _ = coordinating(group_record("g"), offset_record("g", 0, 5, topic="other"))
    services.add_topic("other")
    join, delete = wire.join_group, wire.offset_delete
    protocols = [join.JoinGroupRequestProtocol(name="range", metadata=SUBSCRIPTION)]
    newcomer = join.JoinGroupRequest(
        group_id="g", session_timeout=10_000, protocol_type="consumer", protocols=protocols
    )
    waiting = Client(services)
    waiting.send(11, 3, newcomer)
    assert waiting.receive() == []
    parts = [delete.OffsetDeleteRequestPartition(partition_index=each) for each in (0, 9)]
    topics = [
        delete.OffsetDeleteRequestTopic(name=name, partitions=parts) for name in ("t", "other")
    ]
    answer = ask(services, 47, 0, delete.OffsetDeleteRequest(group_id="g", topics=topics))
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    found = [[part.error_code for part in topic.partitions] for topic in answer.topics]
    assert found == [[ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC, unknown], [0, unknown]]


def test_offsets_are_not_deleted_without_a_group_id() -> None:
    services, _ = coordinating()
    assert ask(services, 47, 0, delete_request("")).error_code == ErrorCode.INVALID_GROUP_ID
