"""Metadata and DescribeCluster: brokers, leaders, ids, automatic creation, the cache."""

from dataclasses import replace
from typing import Any

import pytest
from structlog.testing import capture_logs

from partitions.broker.api import ControllerReply, ItemOutcome
from partitions.broker.api.discovery import metadata
from partitions.broker.api.framework.response_queue import PAUSE_US
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import Denying, FakeServices, broker
from tests.kits.sim.stories import assert_catches

M = wire.metadata


@pytest.fixture
def services() -> FakeServices:
    return FakeServices()


def about(*names: str | None, auto: bool = False, topic_id: bytes = bytes(16)) -> Any:
    topics = [M.MetadataRequestTopic(name=name, topic_id=topic_id) for name in names]
    return M.MetadataRequest(topics=topics, allow_auto_topic_creation=auto)


def everything() -> Any:
    return M.MetadataRequest(topics=None)


def test_live_brokers_with_the_address_of_the_listener(services: FakeServices) -> None:
    for listener, host in (("PLAIN", "host"), ("INSIDE", "inside")):
        body = Client(services, listener=listener).ask(3, 9, everything())
        assert [(b.node_id, b.host) for b in body.brokers] == [(1, f"{host}1"), (2, f"{host}2")]
    assert (body.cluster_id, body.controller_id) == ("test-cluster", 1)
    assert body.brokers[0].rack == "rack1"


def named(services: FakeServices) -> int:
    """The controller, as Metadata and DescribeCluster agree."""
    client = Client(services)
    found = client.ask(3, 9, everything()).controller_id
    assert client.ask(60, 1, wire.describe_cluster.DescribeClusterRequest()).controller_id == found
    return int(found)


def test_admin_requests_go_to_the_broker_that_is_asked(services: FakeServices) -> None:
    assert named(services) == services.node_id
    del services.brokers[2]
    services.refresh()
    assert named(services) == services.node_id, "there is no other one"


def test_a_broker_that_is_cut_off_or_fenced_names_another_one(services: FakeServices) -> None:
    services.connected.clear()
    services.leaders_version += 1
    assert named(services) == 2
    services.brokers[1] = broker(1, fenced=True)
    services.refresh()
    assert named(services) == 2
    services.brokers[2] = broker(2, fenced=True)
    services.refresh()
    assert named(services) == -1


def test_topics_and_partitions(services: FakeServices) -> None:
    services.add_topic("b", 2)
    services.add_topic("a")
    services.add_topic("__consumer_offsets")
    services.add_topic("__mine")
    body = Client(services).ask(3, 12, everything())
    assert [(t.name, t.is_internal, len(t.partitions)) for t in body.topics] == [
        ("__consumer_offsets", True, 1),
        ("__mine", False, 1),
        ("a", False, 1),
        ("b", False, 2),
    ]
    part = body.topics[2].partitions[0]
    assert (part.error_code, part.leader_id, part.leader_epoch) == (0, 1, 5)
    assert list(part.replica_nodes) == [1, 2, 3]
    assert (list(part.isr_nodes), list(part.offline_replicas)) == ([1, 2], [3])
    assert body.topics[2].topic_authorized_operations == -(2**31)


def test_a_replica_whose_directory_was_replaced_is_offline(services: FakeServices) -> None:
    """The broker is back, with an empty disk: its node id does not bring the copy back."""
    services.add_topic("a")
    anew = replace(services.brokers[2].registration, directory=b"new" + bytes(13))
    services.brokers[2] = replace(services.brokers[2], registration=anew)
    services.refresh()
    part = Client(services).ask(3, 12, everything()).topics[0].partitions[0]
    assert (list(part.isr_nodes), list(part.offline_replicas)) == ([1], [2, 3])


def test_every_leader_named_is_in_the_broker_list(services: FakeServices) -> None:
    """Leaders: fenced, unknown, without the listener asked, unheard of, and fine."""
    replicas = services.add_topic("t", 5)
    services.brokers[4] = broker(4)
    registration = services.brokers[4].registration
    object.__setattr__(registration, "listeners", registration.listeners[:1])
    services.refresh()
    for replica, node in zip(replicas, (3, 99, 4, None, 2), strict=True):
        if node is None:
            del services.leaders[replica.group]
        else:
            services.lead(replica.group, 7, node)
    body = Client(services, listener="INSIDE").ask(3, 9, everything())
    listed = {b.node_id for b in body.brokers}
    parts = body.topics[0].partitions
    gone, lost = ErrorCode.LEADER_NOT_AVAILABLE, ErrorCode.LISTENER_NOT_FOUND
    assert [p.error_code for p in parts] == [gone, gone, lost, gone, 0]
    assert [p.leader_id for p in parts] == [-1, -1, -1, -1, 2]
    assert all(p.leader_id in listed for p in parts if p.error_code == 0)
    old = Client(services, listener="INSIDE").ask(3, 5, everything())
    assert old.topics[0].partitions[2].error_code == gone


def test_a_leader_that_only_this_broker_hears_is_named_with_its_address(
    services: FakeServices,
) -> None:
    """The controller has fenced node 3: a link between the two is cut."""
    (replica,) = services.add_topic("t")
    services.lead(replica.group, 7, 3)
    assert Client(services).ask(3, 9, everything()).topics[0].partitions[0].leader_id == -1
    services.connected.add(services.brokers[3].replica)
    services.leaders_version += 1
    body = Client(services).ask(3, 9, everything())
    (part,) = body.topics[0].partitions
    assert (part.error_code, part.leader_id, part.leader_epoch) == (0, 3, 7)
    assert (list(part.isr_nodes), list(part.offline_replicas)) == ([1, 2, 3], [])
    assert {b.node_id: b.host for b in body.brokers}[3] == "host3"


def test_version_0_takes_an_empty_list_for_all(services: FakeServices) -> None:
    services.add_topic("t")
    client = Client(services)
    assert len(client.ask(3, 0, M.MetadataRequest(topics=[])).topics) == 1
    assert len(client.ask(3, 1, M.MetadataRequest(topics=[])).topics) == 0
    assert len(client.ask(3, 1, everything()).topics) == 1


def test_one_answer_per_name_in_order(services: FakeServices) -> None:
    services.add_topic("t")
    body = Client(services).ask(3, 9, about("gone", "t", "gone"))
    unknown = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    assert [(t.name, t.error_code) for t in body.topics] == [
        ("gone", unknown),
        ("t", 0),
    ]
    assert services.calls == []


def test_by_topic_id(services: FakeServices) -> None:
    (replica,) = services.add_topic("t")
    client = Client(services)
    (topic,) = client.ask(3, 12, about(None, topic_id=replica.topic_id)).topics
    assert (topic.name, topic.error_code) == ("t", 0)
    (topic,) = client.ask(3, 12, about(None, topic_id=b"x" * 16)).topics
    assert (topic.name, topic.error_code) == (None, ErrorCode.UNKNOWN_TOPIC_ID)
    (topic,) = client.ask(3, 10, about(None, topic_id=replica.topic_id)).topics
    assert topic.error_code == ErrorCode.INVALID_REQUEST


def test_hidden_topics(services: FakeServices) -> None:
    (replica,) = services.add_topic("secret")
    services.authorizer = Denying((Operation.DESCRIBE, "secret"))
    client = Client(services)
    assert list(client.ask(3, 9, everything()).topics) == []
    (topic,) = client.ask(3, 9, about("secret")).topics
    assert topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED
    (topic,) = client.ask(3, 12, about(None, topic_id=replica.topic_id)).topics
    assert topic.error_code == ErrorCode.UNKNOWN_TOPIC_ID


# --- automatic creation


def errors(body: Any) -> list[tuple[str, int]]:
    return [(topic.name, topic.error_code) for topic in body.topics]


UNKNOWN, _REFUSED = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.POLICY_VIOLATION


def test_a_missing_topic_is_unknown_until_it_can_be_used(services: FakeServices) -> None:
    """And the answer about the others does not wait for it."""
    services.add_topic("old")
    client = Client(services)
    question = about("new", "old", "new", "bad name", auto=True)
    bad = ("bad name", ErrorCode.INVALID_TOPIC_EXCEPTION)
    for _ in range(2):
        assert errors(client.ask(3, 9, question)) == [("new", UNKNOWN), ("old", 0), bad]
    ((operation, arguments, on_done),) = services.calls
    assert operation == "create_topics"
    assert [item["name"] for item in arguments["items"]] == ["new"]
    assert {item["partitions"] for item in arguments["items"]} == {-1}
    services.add_topic("new")  # its leaders are not known everywhere yet
    assert errors(client.ask(3, 9, question)) == [("new", UNKNOWN), ("old", 0), bad]
    on_done(ControllerReply(ErrorCode.NONE, None, (ItemOutcome(ErrorCode.NONE),)))
    assert errors(client.ask(3, 9, question)) == [("new", 0), ("old", 0), bad]
    assert len(services.calls) == 1


@pytest.mark.parametrize(
    "reply, reasons",
    [
        (ControllerReply(ErrorCode.NONE, None, (ItemOutcome(ErrorCode.TOPIC_ALREADY_EXISTS),)), []),
        (ControllerReply(ErrorCode.NONE, None, (ItemOutcome(_REFUSED, "too many"),)), ["too many"]),
        (ControllerReply(ErrorCode.NOT_CONTROLLER, "no quorum"), ["no quorum"]),
    ],
)
def test_what_could_not_be_made_is_asked_for_again(
    services: FakeServices, reply: ControllerReply, reasons: list[str]
) -> None:
    """The client is not told why, and the log not more than once."""
    client = Client(services)
    with capture_logs() as lines:
        for attempt in (1, 2):
            assert errors(client.ask(3, 9, about("new", auto=True))) == [("new", UNKNOWN)]
            assert len(services.calls) == attempt
            services.calls[-1][2](reply)
    assert [line["reason"] for line in lines if "reason" in line] == reasons


def test_a_reused_name_is_never_unknown_while_its_topic_is_created(services: FakeServices) -> None:
    services.settings.reuses_topic_names = True
    client = Client(services)
    assert errors(client.ask(3, 9, about("new", auto=False))) == [("new", UNKNOWN)]
    answer = client.ask(3, 9, about("new", auto=True))
    assert errors(answer) == [("new", ErrorCode.LEADER_NOT_AVAILABLE)]


def test_a_name_of_a_delay_topic_is_not_created(services: FakeServices) -> None:
    services.add_topic("delay.old")
    question = about("delay.t", "delay.old", "delayed", auto=True)
    with capture_logs() as lines:
        answers = [errors(Client(services).ask(3, 9, question)) for _ in range(2)]
    ((_, arguments, _),) = services.calls
    assert [item["name"] for item in arguments["items"]] == ["delayed"], "swallows delayed records"
    assert answers[1] == [("delay.t", UNKNOWN), ("delay.old", 0), ("delayed", UNKNOWN)]
    assert [line["topic"] for line in lines if "reason" in line] == ["delay.t"]
    services.settings.creates_delay_names = True
    Client(services).ask(3, 9, question)
    assert [item["name"] for item in services.calls[1][1]["items"]] == ["delay.t"]


def test_the_mutant_that_creates_it_is_caught(services: FakeServices) -> None:
    story = test_a_name_of_a_delay_topic_is_not_created
    assert_catches("create-ordinary-topics-for-delays", "swallows", story, services)


def test_creation_can_be_off(services: FakeServices) -> None:
    client = Client(services)
    services.settings.auto_create_topics = False
    client.ask(3, 9, about("new", auto=True))
    services.settings.auto_create_topics = True
    client.ask(3, 9, about("new", auto=False))
    services.authorizer = Denying((Operation.CREATE, "kafka-cluster"), (Operation.CREATE, "new"))
    (topic,) = client.ask(3, 9, about("new", auto=True)).topics
    assert topic.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED, "clients need not wait for it"
    assert services.calls == []


# --- the cache


def test_the_same_question_is_encoded_once(services: FakeServices) -> None:
    services.add_topic("t")
    client = Client(services)
    first = [client.ask(3, 9, body) for body in (everything(), about("t"))]
    again = [Client(services).ask(3, 9, body) for body in (everything(), about("t"))]
    assert first == again
    assert (
        services.for_discovery.metadata_cache.hits,
        services.for_discovery.metadata_cache.misses,
    ) == (2, 2)


def test_the_cache_never_answers_another_question(services: FakeServices) -> None:
    (replica,) = services.add_topic("t")
    outside = Client(services)
    inside = Client(services, listener="INSIDE")
    assert outside.ask(3, 9, everything()).brokers[0].host == "host1"
    assert inside.ask(3, 9, everything()).brokers[0].host == "inside1"
    assert outside.ask(3, 8, everything()).brokers[0].host == "host1"
    services.lead(replica.group, 6, 2)
    assert outside.ask(3, 9, everything()).topics[0].partitions[0].leader_id == 2
    services.add_topic("u")
    assert len(outside.ask(3, 9, everything()).topics) == 2
    services.connected.clear()
    services.leaders_version += 1
    assert outside.ask(3, 9, everything()).controller_id == 2


# --- large responses


@pytest.fixture
def described(services: FakeServices, monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The numbers of the partitions that responses have got; four are a pass's share."""
    services.add_topic("large", 10)
    services.add_topic("small", 2)
    monkeypatch.setattr(metadata, "PARTITIONS_PER_PASS", 4)
    numbers, really = [], metadata._View._partition

    def counting(view, number, partition):
        numbers.append(number)
        return really(view, number, partition)

    monkeypatch.setattr(metadata._View, "_partition", counting)
    return numbers


@pytest.mark.parametrize("body", [everything(), about("small", "none", "large")])
def test_a_large_response_is_made_over_several_passes(services, described, monkeypatch, body):
    client = Client(services)
    client.send(3, 9, body)
    assert not described
    while not (answers := client.receive()):
        before = len(described)
        services.reactor.advance(PAUSE_US)
        assert len(described) - before <= 4
    assert client.ask(3, 9, body) == answers[0][1] and len(described) == 12, "it is kept"
    services.leaders_version += 1
    monkeypatch.setattr(metadata, "PARTITIONS_PER_PASS", 12)
    assert client.ask(3, 9, body) == answers[0][1] and len(described) == 24


def test_clients_that_name_the_same_many_topics_share_a_response(
    services, described, monkeypatch
) -> None:
    monkeypatch.setattr(metadata, "PARTITIONS_PER_PASS", 1000)
    names = [f"topic-{number}" for number in range(300)]
    for name in names:
        services.add_topic(name, 1)
    for asked in (names, names, names[:-1], names):
        assert [each.name for each in Client(services).ask(3, 9, about(*asked)).topics] == asked
    assert len(described) == 300 + 299


def test_a_small_response_does_not_wait_for_a_large_one(services, described) -> None:
    Client(services).send(3, 9, everything())
    assert len(Client(services).ask(3, 9, about("small")).topics[0].partitions) == 2


def test_equal_requests_share_a_large_response_unless_it_is_begun(services, described) -> None:
    early, late = [Client(services) for _ in range(3)], [Client(services) for _ in range(3)]
    for client in early:
        client.send(3, 9, everything())
    services.reactor.advance(2 * PAUSE_US)
    services.add_topic("new")
    for client in late:
        client.send(3, 9, everything())
    for _ in range(20):
        services.leaders_version += 1
        services.reactor.advance(PAUSE_US)
    assert [len(client.receive()[0][1].topics) for client in early + late] == [2] * 3 + [3] * 3
    assert len(described) == 12 + 13


def test_a_large_response_is_not_made_for_a_client_that_has_left(services, described) -> None:
    client, other = Client(services), Client(services)
    client.send(3, 9, everything())
    other.send(3, 9, about("large"))
    client.session.close()
    services.reactor.advance(20 * PAUSE_US)
    assert len(other.receive()) == 1 and len(described) == 10


# --- DescribeCluster


def test_describe_cluster(services: FakeServices) -> None:
    request = wire.describe_cluster.DescribeClusterRequest
    client = Client(services)
    body = client.ask(60, 1, request())
    assert (body.cluster_id, body.controller_id, body.error_code) == ("test-cluster", 1, 0)
    assert [(b.broker_id, b.host, b.port) for b in body.brokers] == [
        (1, "host1", 9001),
        (2, "host2", 9002),
    ]
    body = client.ask(60, 1, request(endpoint_type=2))
    assert body.error_code == ErrorCode.MISMATCHED_ENDPOINT_TYPE


def test_what_the_client_may_do_on_request(services: FakeServices) -> None:
    services.add_topic("t")
    services.authorizer = Denying((Operation.WRITE, "t"), (Operation.CREATE, CLUSTER.name))
    client = Client(services)

    def operations(version: int, *, topics: bool, cluster: bool) -> tuple[int, int]:
        request = everything()
        request.include_topic_authorized_operations = topics
        request.include_cluster_authorized_operations = cluster
        body = client.ask(3, version, request)
        return body.topics[0].topic_authorized_operations, body.cluster_authorized_operations

    unasked = -(2**31)
    assert operations(9, topics=False, cluster=False) == (unasked, unasked)
    of_topic, of_cluster = operations(9, topics=True, cluster=True)
    assert [of_topic >> each & 1 for each in (Operation.READ, Operation.WRITE)] == [1, 0]
    assert [of_cluster >> each & 1 for each in (Operation.ALTER, Operation.CREATE)] == [1, 0]
    assert operations(9, topics=True, cluster=False) == (of_topic, unasked)
    assert operations(12, topics=True, cluster=True) == (of_topic, unasked)


@pytest.mark.parametrize("name", [None, "", "another"])
def test_an_id_counts_whatever_the_name_is(name: str | None) -> None:
    """Java's Admin.describeTopics by ids sends empty names."""
    services = FakeServices()
    (a,) = services.add_topic("a")
    request = about(name, topic_id=a.topic_id, auto=True)
    assert errors(Client(services).ask(3, 12, request)) == [("a", 0)]
    assert Client(services).ask(3, 11, request).topics[0].error_code == ErrorCode.INVALID_REQUEST
    assert services.calls == []


def test_a_missing_topic_has_authorized_operations() -> None:
    request = about("none", "a b")
    request.include_topic_authorized_operations = True
    body = Client(FakeServices()).ask(3, 12, request)
    assert [each.topic_authorized_operations for each in body.topics] == [3576, 3576]


@pytest.mark.parametrize(
    ("kind", "error"),
    [(2, ErrorCode.MISMATCHED_ENDPOINT_TYPE), (3, ErrorCode.UNSUPPORTED_ENDPOINT_TYPE)],
)
def test_a_broker_only_describes_brokers(kind: int, error: ErrorCode) -> None:
    request = wire.describe_cluster.DescribeClusterRequest(endpoint_type=kind)
    assert Client(FakeServices()).ask(60, 2, request).error_code == error
