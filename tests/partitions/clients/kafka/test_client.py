"""The client against brokers that respond as a test says."""

from collections.abc import Callable, Coroutine, Sequence
from typing import Any

import pytest

from partitions.clients.kafka import (
    ALL_ERRORS,
    ANY,
    NO_RETRY,
    Address,
    Client,
    ClientError,
    CoordinatorDestination,
    FailureStage,
    LeaderDestination,
    NodeDestination,
    RetryPolicy,
    TopicPartition,
    offsets,
    records,
    topics,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey

ONE, TWO, THREE = BROKERS = [Address(f"b{node}", node) for node in (1, 2, 3)]
WORDS = TopicPartition("words", 0)


class Cluster:
    """A `Network`. A broker's port is its id."""

    def __init__(self) -> None:
        self.time_s = 0.0
        self.down: dict[Address, Exception] = {}
        self.script: dict[ApiKey, list[Any]] = {}
        """By API: the next responses, or exceptions. The last one stays."""
        self.offered = {key: wire.version_range(key) for key in ApiKey}
        self.leaders = {0: (2, 5)}
        """Node and epoch, by partition of `words`."""
        self.sent: list[tuple[int, ApiKey, int]] = []
        self.alone: list[bool] = []
        """For each request, whether it had to be the only one in flight."""

    def connection(self, address: Address) -> Connection:
        return Connection(self, address)

    def now_s(self) -> float:
        return self.time_s

    async def sleep(self, seconds: float) -> None:
        self.time_s += seconds

    async def gather(self, works: Sequence[Coroutine[Any, Any, Any]]) -> list[Any]:
        return [await work for work in works]

    def nodes(self, key: ApiKey) -> list[int]:
        return [node for node, sent, _ in self.sent if sent is key]

    def respond(self, node: int, request: Any) -> Any:
        if script := self.script.get(request.API_KEY):
            response = script.pop(0) if len(script) > 1 else script[0]
            if isinstance(response, Exception):
                raise response
            return response(node, request) if callable(response) else response
        if request.API_KEY is ApiKey.API_VERSIONS:
            apis = [
                wire.api_versions.ApiVersion(api_key=key, min_version=first, max_version=last)
                for key, (first, last) in self.offered.items()
            ]
            return request.RESPONSE(api_keys=apis)
        return self.metadata() if request.API_KEY is ApiKey.METADATA else request.RESPONSE()

    def metadata(self) -> Any:
        m = wire.metadata
        parts = [
            m.MetadataResponsePartition(partition_index=n, leader_id=node, leader_epoch=epoch)
            for n, (node, epoch) in self.leaders.items()
        ]
        return m.MetadataResponse(
            brokers=[m.MetadataResponseBroker(node_id=p, host=h, port=p) for h, p in BROKERS],
            controller_id=3,
            topics=[m.MetadataResponseTopic(name="words", partitions=parts)],
        )


class Connection:
    def __init__(self, cluster: Cluster, address: Address) -> None:
        self.is_closed = False
        self._cluster = cluster
        self._address = address

    async def open(self, timeout_s: float) -> None:
        if self._address in self._cluster.down:
            raise self._cluster.down[self._address]

    async def request(self, request: Any, version: int, timeout_s: float, alone: bool) -> Any:
        assert not self.is_closed
        self._cluster.sent.append((self._address.port, request.API_KEY, version))
        self._cluster.alone.append(alone)
        return self._cluster.respond(self._address.port, request)

    def close(self) -> None:
        self.is_closed = True


def made(retry: RetryPolicy | None = None, **more: Any) -> tuple[Cluster, Client]:
    cluster: Any = Cluster()
    return cluster, Client(cluster, [ONE, TWO], timeout_s=3, retry=retry, **more)


def run(work: Coroutine[Any, Any, Any]) -> Any:
    with pytest.raises(StopIteration) as done:
        work.send(None)
    return done.value.value


def error_of(work: Coroutine[Any, Any, Any]) -> ClientError:
    with pytest.raises(ClientError) as caught:
        work.send(None)
    return caught.value


def produced(code: int = 0) -> Any:
    part = wire.produce.PartitionProduceResponse(error_code=code, base_offset=7)
    topic = wire.produce.TopicProduceResponse(partition_responses=[part])
    return wire.produce.ProduceResponse(responses=[topic])


def created(code: int, message: str | None = None) -> Any:
    result = wire.create_topics.CreatableTopicResult(error_code=code, error_message=message)
    return wire.create_topics.CreateTopicsResponse(topics=[result])


def list_groups() -> Any:
    return wire.list_groups.ListGroupsRequest()


# --- versions


@pytest.mark.parametrize(
    ("offered", "wanted", "chosen"),
    [((0, 3), None, 3), ((0, 99), None, 5), ((0, 4), range(3), 2), ((0, 4), range(2, 99), 4)],
)
def test_the_highest_common_version_is_used(
    offered: tuple[int, int], wanted: range | None, chosen: int
) -> None:
    cluster, client = made()
    cluster.offered[ApiKey.LIST_GROUPS] = offered
    for _ in range(2):
        run(client.request(ONE, list_groups(), version=wanted))
    assert cluster.sent == [(1, ApiKey.API_VERSIONS, 0), *[(1, ApiKey.LIST_GROUPS, chosen)] * 2]


def test_fixed_versions_need_no_api_versions_request() -> None:
    cluster, client = made(versions={ApiKey.LIST_GROUPS: 2})
    run(client.request(ONE, list_groups()))
    run(client.request(ONE, list_groups(), version=1))
    assert [version for _, _, version in cluster.sent] == [2, 1]


def test_versions_are_asked_again_on_a_new_connection() -> None:
    cluster, client = made()
    run(client.request(ONE, list_groups()))
    client.close()
    cluster.offered[ApiKey.LIST_GROUPS] = (0, 1)
    run(client.request(ONE, list_groups()))
    assert cluster.sent[-1] == (1, ApiKey.LIST_GROUPS, 1)


def test_a_missing_api_or_version_is_named() -> None:
    cluster, client = made()
    cluster.offered = {ApiKey.LIST_GROUPS: (0, 3)}
    error = error_of(client.request(ANY, list_groups(), version=range(4, 6)))
    assert error.reason == "the broker only has versions 0 to 3 of ListGroups"
    error = error_of(topics.create(client, "words"))
    assert str(error) == "b1:1: the broker lacks CreateTopics [UNSUPPORTED_VERSION]"


# --- errors and retries


def test_an_error_has_the_brokers_code_and_message() -> None:
    cluster, client = made()
    cluster.script[ApiKey.CREATE_TOPICS] = [created(36, "it exists"), created(999, "news")]
    error = error_of(topics.create(client, "words"))
    assert str(error) == "b1:1: it exists [TOPIC_ALREADY_EXISTS]"
    assert (error.failure, error.unknown, error.retriable) == (
        FailureStage.ERROR_CODE,
        False,
        False,
    )
    error = error_of(topics.create(client, "words"))
    assert (error.reason, error.unknown) == ("error 999: news", True)


def test_an_unreachable_cluster_fails_at_once_with_every_reason() -> None:
    cluster, client = made()
    cluster.down = {ONE: ConnectionRefusedError(111, "Connection refused"), TWO: TimeoutError()}
    error = error_of(topics.create(client, "words"))
    reasons = "b1:1 (connection refused), b2:2 (no connection within 3 s)"
    assert str(error) == f"no broker responds: {reasons}"
    assert (error.failure, error.unknown, cluster.time_s) == (FailureStage.UNREACHABLE, False, 0)


def test_a_cluster_that_was_reached_is_waited_for_until_the_timeout() -> None:
    cluster, client = made(RetryPolicy(2, backoff_s=0.5))
    run(client.brokers())
    cluster.down = dict.fromkeys(BROKERS, ConnectionRefusedError("refused"))
    assert len(error_of(client.brokers()).causes) == 3
    assert cluster.time_s == 2


def test_a_request_goes_alone_after_its_second_broken_connection() -> None:
    cluster, client = made()
    busy = wire.list_groups.ListGroupsResponse(error_code=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    done = wire.list_groups.ListGroupsResponse()
    cluster.script[ApiKey.LIST_GROUPS] = [busy, busy, OSError(), OSError(), busy, done]
    for _ in range(2):
        run(client.request(ONE, list_groups(), version=0))
    assert cluster.alone == [False, False, False, False, True, True, False]


def test_only_requests_to_the_same_broker_go_alone_until_the_retries_end() -> None:
    cluster, client = made(RetryPolicy(1.5, backoff_s=0.5))

    async def attempt() -> None:
        await client.send(TWO, list_groups(), version=0)
        await client.send(ONE, wire.describe_groups.DescribeGroupsRequest(), version=0)

    cluster.script[ApiKey.DESCRIBE_GROUPS] = [OSError()]
    error_of(client.retrying(attempt))
    run(client.request(ONE, list_groups(), version=0))
    assert cluster.alone == [False] * 5 + [True, False]
    assert cluster.time_s == 1.5


def test_a_refused_authentication_is_not_retried() -> None:
    cluster, client = made(RetryPolicy(2, wait_for_cluster=True))
    cluster.down = {ONE: OSError("down"), TWO: ClientError("wrong password", FailureStage.SETTINGS)}
    error = error_of(client.brokers())
    assert (error.failure, cluster.time_s) == (FailureStage.SETTINGS, 0)
    assert str(error.causes[1]) == "b2:2: wrong password"


def test_any_broker_is_the_one_that_has_responded() -> None:
    cluster, client = made(NO_RETRY)
    cluster.script[ApiKey.LIST_GROUPS] = [TimeoutError(), wire.list_groups.ListGroupsResponse()]
    for _ in range(2):
        run(client.request(ANY, list_groups()))
    assert cluster.nodes(ApiKey.LIST_GROUPS) == [1, 2, 2]


@pytest.mark.parametrize(
    "lost", [TimeoutError(), wire.MalformedFrame("short"), created(ErrorCode.REQUEST_TIMED_OUT)]
)
def test_a_write_of_unknown_outcome_is_only_repeated_if_idempotent(lost: Any) -> None:
    cluster, client = made()
    cluster.script[ApiKey.CREATE_TOPICS] = [lost, lost, created(ErrorCode.TOPIC_ALREADY_EXISTS)]
    assert error_of(topics.create(client, "words")).unknown
    assert len(cluster.nodes(ApiKey.CREATE_TOPICS)) == 1
    run(topics.create(client, "words", exist_ok=True))
    assert len(cluster.nodes(ApiKey.CREATE_TOPICS)) == 3


def test_an_outcome_stays_unknown_if_a_later_attempt_is_refused() -> None:
    cluster, client = made()
    cluster.script[ApiKey.CREATE_TOPICS] = [TimeoutError(), created(ErrorCode.POLICY_VIOLATION)]
    assert error_of(topics.create(client, "words", exist_ok=True)).unknown
    cluster.script[ApiKey.PRODUCE] = [TimeoutError(), produced(ErrorCode.INVALID_PRODUCER_EPOCH)]
    error = error_of(records.produce(client, WORDS, b"", idempotent=True))
    assert (error.code, error.unknown) == (ErrorCode.INVALID_PRODUCER_EPOCH, True)


@pytest.mark.parametrize("key", [ApiKey.API_VERSIONS, ApiKey.METADATA])
def test_a_write_that_was_not_sent_has_certainly_failed(key: ApiKey) -> None:
    cluster, client = made(NO_RETRY)
    cluster.script[key] = [TimeoutError()]
    error = error_of(records.produce(client, WORDS, b""))
    assert (error.failure, error.unknown, cluster.time_s) == (FailureStage.NO_RESPONSE, False, 0)


def test_the_cancellation_of_a_move_is_not_repeated() -> None:
    """The second one would be refused, because nothing moves any more."""
    cluster, client = made()
    key = ApiKey.ALTER_PARTITION_REASSIGNMENTS
    done = wire.alter_partition_reassignments.AlterPartitionReassignmentsResponse()
    cluster.script[key] = [TimeoutError(), done]
    assert error_of(topics.reassign(client, {WORDS: None})).unknown
    cluster.script[key] = [TimeoutError(), done]
    run(topics.reassign(client, {WORDS: [1]}))


def trimmed(code: int, *numbers: int) -> Any:
    m = wire.delete_records
    parts = [m.DeleteRecordsPartitionResult(partition_index=n, error_code=code) for n in numbers]
    topic = m.DeleteRecordsTopicResult(name="words", partitions=parts)
    return m.DeleteRecordsResponse(topics=[topic])


@pytest.mark.parametrize("lost", [TimeoutError(), trimmed(ErrorCode.REQUEST_TIMED_OUT, 0)])
def test_each_partition_remembers_an_unknown_outcome(lost: Any) -> None:
    cluster, client = made()
    cluster.leaders = {0: (1, 0), 1: (2, 0)}
    refused = [trimmed(ErrorCode.POLICY_VIOLATION, number) for number in (1, 0)]
    cluster.script[ApiKey.DELETE_RECORDS] = [lost, *refused]
    found = run(topics.trim(client, {TopicPartition("words", n): 5 for n in range(2)}))
    assert [each.unknown for each in found.values()] == [True, False]


def test_all_errors_are_accepted_but_the_transient_ones() -> None:
    cluster, client = made()
    codes = ErrorCode.THROTTLING_QUOTA_EXCEEDED, ErrorCode.INVALID_CONFIG
    cluster.script[ApiKey.CREATE_TOPICS] = [created(code) for code in codes]
    request = wire.create_topics.CreateTopicsRequest()
    assert run(client.request(ANY, request, accept=ALL_ERRORS)).topics[0].error_code == codes[1]


# --- finding brokers


def test_the_controller_is_looked_up_when_a_broker_does_not_forward() -> None:
    cluster, client = made()
    cluster.script[ApiKey.CREATE_TOPICS] = [created(ErrorCode.NOT_CONTROLLER), created(0)]
    run(topics.create(client, "words"))
    assert cluster.nodes(ApiKey.CREATE_TOPICS) == [1, 3]


def test_a_leader_is_remembered_until_it_refuses_and_an_older_one_is_ignored() -> None:
    cluster, client = made()
    cluster.script[ApiKey.PRODUCE] = [produced(), produced(), produced(6), produced()]
    known = cluster.metadata()
    cluster.leaders = {0: (1, 4)}
    stale = cluster.metadata()
    cluster.leaders = {0: (3, 6)}
    cluster.script[ApiKey.METADATA] = [known, stale, cluster.metadata()]
    for _ in range(3):
        assert run(records.produce(client, WORDS, b"", idempotent=True)) == 7
    assert cluster.nodes(ApiKey.PRODUCE) == [2, 2, 2, 3]
    assert cluster.nodes(ApiKey.METADATA) == [1, 2, 3], "each retry asks another broker"


@pytest.mark.parametrize(
    ("to", "sentence"),
    [
        (LeaderDestination("typo", 0), "no such topic: typo [UNKNOWN_TOPIC_OR_PARTITION]"),
        (LeaderDestination("words", 1), "words has no partition 1 [UNKNOWN_TOPIC_OR_PARTITION]"),
        (NodeDestination(9), "broker 9 is not running [BROKER_NOT_AVAILABLE]"),
    ],
)
def test_what_does_not_exist_is_not_waited_for(to: Any, sentence: str) -> None:
    cluster, client = made()
    assert (str(error_of(client.locate(to))), cluster.time_s) == (sentence, 0)


@pytest.mark.parametrize("batched", [False, True])
def test_a_coordinator_is_found_with_old_and_new_versions(batched: bool) -> None:
    cluster, client = made()
    m = wire.find_coordinator

    def found(**fields: Any) -> Any:
        if batched:
            return m.FindCoordinatorResponse(coordinators=[m.Coordinator(key="readers", **fields)])
        return m.FindCoordinatorResponse(**fields)

    cluster.script[ApiKey.FIND_COORDINATOR] = [
        found(error_code=ErrorCode.COORDINATOR_NOT_AVAILABLE),
        found(node_id=3, host="b3", port=3),
    ]
    run(offsets.commit(client, "readers", {WORDS: 1}))
    assert run(client.coordinator(CoordinatorDestination("readers"))) == 3
    assert cluster.nodes(ApiKey.OFFSET_COMMIT) == [3]
    assert len(cluster.nodes(ApiKey.FIND_COORDINATOR)) == 2


def listed(code_of: Callable[[int, int], int]) -> Callable[[int, Any], Any]:
    """Responds to ListOffsets with the node's id as the offset."""
    m = wire.list_offsets

    def respond(node: int, request: Any) -> Any:
        numbers = [part.partition_index for part in request.topics[0].partitions]
        parts = [
            m.ListOffsetsPartitionResponse(
                partition_index=n, offset=node, error_code=code_of(node, n)
            )
            for n in numbers
        ]
        topic = m.ListOffsetsTopicResponse(name="words", partitions=parts)
        return m.ListOffsetsResponse(topics=[topic])

    return respond


def test_each_leader_gets_one_request_and_only_failed_partitions_are_retried() -> None:
    cluster, client = made(RetryPolicy(1))
    cluster.leaders = {0: (1, 0), 1: (1, 0), 2: (2, 0), 3: (-1, 0)}
    before = cluster.metadata()
    cluster.leaders[1] = (3, 1)
    cluster.script[ApiKey.METADATA] = [before, cluster.metadata()]
    cluster.script[ApiKey.LIST_OFFSETS] = [listed(lambda node, n: 6 if (node, n) == (1, 1) else 0)]
    times = {TopicPartition("words", n): offsets.LATEST for n in range(5)}
    found = run(offsets.list_offsets(client, times))
    assert [
        each.code if isinstance(each, ClientError) else each.offset for each in found.values()
    ] == [
        *(1, 3, 2),
        ErrorCode.LEADER_NOT_AVAILABLE,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ]
    assert cluster.nodes(ApiKey.LIST_OFFSETS) == [1, 2, 3]
