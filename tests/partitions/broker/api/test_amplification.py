"""What is asked about a thousand times is told once: answers stay as small as their questions."""

import sys
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from types import FrameType
from typing import Any

import pytest

from metadata.cluster.settings import BrokerLayers, TopicEntries
from partitions.broker.api import APIS, ServedApi
from partitions.broker.api.data.fetch_wait import TARGET_BYTES
from partitions.broker.api.discovery.metadata_cache import BYTES_MAX, ENTRY_BYTES_MAX, MetadataCache
from partitions.broker.api.framework.context import EncodedBody
from partitions.broker.coordinators.groups.records import CommittedOffset, OffsetKey
from partitions.broker.coordinators.runtime.state import StateChange
from partitions.broker.security import AllowAll
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire.schema import WireField
from tests.kits.broker.bodies import Path, arrays, request_body
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import AllowNothing, FakeServices
from tests.kits.broker.groups import coordinating, group_record, record
from tests.kits.broker.requests import fetch
from tests.partitions.broker.api.ordinary import complete

TIMES = 300
PARTITIONS = 50
NAME = "n" * 300
GROWTH_MAX = 20
"""An item of six bytes may be refused with a sentence."""
ONCE_BYTES = 10_000
"""The topic's partitions or settings, the most that one item is answered with."""
CALLS_MAX = 130
"""Of functions for each item: else work grows faster than the request."""
A_MINUTE_US = 60_000_000
USUAL = {
    "resource_type": 2,
    "response_partition_limit": 2000,
    "endpoint_type": 1,
    "num_partitions": -1,
    "replication_factor": -1,
    "replica_id": -1,
    "acks": -1,
    "timestamp": -1,
    "current_leader_epoch": -1,
    "count": 600,
}
BY_ID = {wire.ApiKey.FETCH, wire.ApiKey.OFFSET_FETCH, wire.ApiKey.DELETE_TOPICS}


def cases() -> list[Any]:
    """Every array of every API that is served, in its first and last version."""
    return [
        pytest.param(api, version, path, id=f"{api.key.name}-{version}-{'.'.join(path)}")
        for api in APIS
        for version in sorted({api.first, api.last})
        for path in arrays(int(api.key), version)
    ]


def repeating(api: ServedApi, version: int, many: Path, name: str, topic_id: bytes) -> Any:
    """A request with the same item TIMES times in one array, and once in the others."""

    def value(field: WireField, kind: str) -> Any:
        if kind == "uuid":
            return topic_id if api.key in BY_ID and version >= 6 else bytes(16)
        if kind == "bool":
            return field.name != "validate_only"
        return {"string": name, "records": b"", "bytes": b""}.get(kind, USUAL.get(field.name, 0))

    def count(path: Path) -> int:
        return 0 if path[-1] == "configuration_keys" else TIMES if path == many else 1

    body = request_body(int(api.key), version, value, count)
    if hasattr(body, "cursor"):
        body.cursor = None
    return body


def calls(action: Callable[[], object]) -> int:
    """How many functions it calls."""
    count = 0

    def counted(frame: FrameType, event: str, argument: object) -> None:
        nonlocal count
        count += event in ("call", "c_call")

    before = sys.getprofile()
    sys.setprofile(counted)
    try:
        action()
    finally:
        sys.setprofile(before)
    return count


@pytest.mark.parametrize(("api", "version", "many"), cases())
def test_the_same_item_many_times_costs_and_gets_no_more_than_in_proportion(
    api: ServedApi, version: int, many: Path
) -> None:
    """Topic and group `t` exist; a long name is only refused, and so is who has no permissions."""
    note = StateChange(OffsetKey("t", "t", 0), CommittedOffset(5, 3, "x" * 4000, 1_000))
    services, _ = coordinating(group_record("t"), record(note), topic_partitions=PARTITIONS)
    (topic_id, _), *_ = services.replicas
    for name, authorizer in (("t", AllowAll()), (NAME, AllowAll()), (NAME, AllowNothing())):
        services.authorizer = authorizer
        client = Client(services)
        body = repeating(api, version, many, name, topic_id)
        question = client.encode(int(api.key), version, body)
        assert calls(partial(client.feed, question)) < CALLS_MAX * (TIMES + PARTITIONS)
        complete(services)
        services.reactor.advance(A_MINUTE_US)
        answer = b"".join(client.session.take_output())
        assert client.session.close_reason is None
        assert client.log.errors == []
        assert 0 < len(answer) < GROWTH_MAX * len(question) + ONCE_BYTES


def test_polls_hold_no_more_than_their_budget() -> None:
    """An address may have a thousand open, each of ten thousand partitions."""
    services = FakeServices()
    services.add_topic("t", 100)
    services.poll_budget.limit = 20 * 100 * TARGET_BYTES
    poll = fetch(*[("t", number, 0) for number in range(100)], max_wait=10_000)
    greedy = [Client(services) for _ in range(100)]
    other = Client(services, peer="10.0.0.2:1")
    for client in greedy:
        client.send(1, 12, poll)
    assert sum(len(client.receive()) for client in greedy) == 90, "what there is, at once"
    assert services.poll_budget.used == services.poll_budget.limit // 2
    other.send(1, 12, poll)
    assert services.poll_budget.used == 11 * 100 * TARGET_BYTES
    watchers = [len(replica.watchers) for replica in services.replicas.values()]
    assert watchers == [11] * 100
    services.reactor.advance(10_000_000)
    assert sum(len(client.receive()) for client in greedy) == 10
    assert len(other.receive()) == 1
    assert services.poll_budget.used == 0
    other.send(1, 12, poll)
    other.session.close()
    assert services.poll_budget.used == 0


def test_a_description_of_settings_ends_somewhere() -> None:
    services = FakeServices()
    defaults = TopicEntries(BrokerLayers())
    own = dict.fromkeys(("retention.ms", "segment.ms", "flush.ms", "max.message.bytes"), "5")
    services.of_topic = lambda name: defaults.of(own)  # type: ignore[method-assign]
    services.add_topic("t0")
    count = 6000
    for number in range(1, count):
        services.topics[f"t{number}"] = replace(services.topics["t0"], name=f"t{number}")
    services.refresh()
    m = wire.describe_configs
    resources = [
        m.DescribeConfigsResource(resource_type=2, resource_name=f"t{number}")
        for number in range(count)
    ]
    answer = Client(services).ask(32, 4, m.DescribeConfigsRequest(resources=resources))
    codes = [result.error_code for result in answer.results]
    answered = codes.index(ErrorCode.INVALID_REQUEST.value)
    assert answered > 3000, "thousands of topics are no trouble"
    assert set(codes[answered:]) == {ErrorCode.INVALID_REQUEST.value}


def test_kept_answers_of_metadata_are_bounded_in_bytes() -> None:
    cache = MetadataCache()
    m = wire.metadata
    topic = m.MetadataResponseTopic(name="n" * 30_000)
    body = m.MetadataResponse(topics=[topic] * 100)

    def make() -> Any:
        return body

    def kept() -> int:
        return sum(len(each.tail) for each in cache._bodies.values())

    size = 0
    for question in range(10):
        encoded = cache.encoded(1, question, 9, make)
        assert isinstance(encoded, EncodedBody)
        size = len(encoded.tail)
        assert size < ENTRY_BYTES_MAX
        assert kept() <= BYTES_MAX
        cache.encoded(1, question, 9, make)
        assert cache.hits == question + 1, "the last one is kept"
    assert 10 * size > BYTES_MAX, "else this shows nothing"
    cache.encoded(2, 0, 9, make)
    assert kept() == size
