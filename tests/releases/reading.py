"""Everything that a broker has stored, as its clients see it."""

import json
import zlib
from typing import Any

from partitions.protocol.records.batch import iter_records
from partitions.protocol.records.header import split_batches
from partitions.protocol.wire import ApiKey
from tests.releases.broker import Broker

TOPIC, BROKER, GROUP = 2, 4, 32
LOCAL_START = -4
"""As the time of ListOffsets."""
DYNAMIC = (1, 2, 3, 8)
"""Sources of settings that were set through the API."""

STORE = """
import json, sys, metadata.blocking
with metadata.blocking.connect(sys.argv[1]) as store:
    past = store.range(revision=store.get("a").modified - 1)
    leases = [(each.id, each.keys) for each in store.leases()]
    print(json.dumps([[repr(each) for each in (*store.range(), *past)], leases]))
"""
STORE_USERS = """
import json, sys, metadata.blocking
with metadata.blocking.connect(sys.argv[1]) as store:
    print(json.dumps([store.users(), store.roles("alice"), repr(store.permissions("jobs"))]))
"""


def read(broker: Broker) -> dict[str, Any]:
    """By kind of data; the kinds are those of the level that the directory was written at."""
    listed = broker.ask(ApiKey.METADATA, 12, lambda m: m.MetadataRequest(topics=None))["topics"]
    topics = {each["name"]: _topic(broker, each) for each in listed if not each["is_internal"]}
    found = {"topics": topics, "settings": _settings(broker, BROKER, ""), **_groups(broker)}
    if broker.level >= 2:
        names = ["committed", "aborted", "open"]
        found["transactions"] = broker.ask(
            ApiKey.DESCRIBE_TRANSACTIONS,
            0,
            lambda m: m.DescribeTransactionsRequest(transactional_ids=names),
        )
        found["store"] = json.loads(broker.python("-c", STORE, broker.store))
    if broker.level >= 3:
        found |= _security(broker)
    if broker.level >= 4:
        found["settings of a group"] = _settings(broker, GROUP, "jobs")
    if broker.level >= 7:
        found["users of the store"] = json.loads(broker.python("-c", STORE_USERS, broker.store))
    return json.loads(json.dumps(found))


def _topic(broker: Broker, topic: dict[str, Any]) -> dict[str, Any]:
    name = topic["name"]
    found = {"id": topic["topic_id"], "settings": _settings(broker, TOPIC, name)}
    for each in topic["partitions"]:
        index = each["partition_index"]
        found[str(index)] = {"replicas": each["replica_nodes"], **partition(broker, name, index)}
    return found


def offset_at(broker: Broker, topic: str, index: int, timestamp: int) -> int:
    def body(m: Any) -> Any:
        wanted = [m.ListOffsetsPartition(partition_index=index, timestamp=timestamp)]
        topics = [m.ListOffsetsTopic(name=topic, partitions=wanted)]
        return m.ListOffsetsRequest(replica_id=-1, topics=topics)

    version = 8 if timestamp == LOCAL_START else 7
    return broker.ask(ApiKey.LIST_OFFSETS, version, body)["topics"][0]["partitions"][0]["offset"]


def _fetch(broker: Broker, topic: str, index: int, offset: int, isolation: int) -> dict[str, Any]:
    def body(m: Any) -> Any:
        wanted = [m.FetchPartition(partition=index, fetch_offset=offset, partition_max_bytes=2**24)]
        topics = [m.FetchTopic(topic=topic, partitions=wanted)]
        return m.FetchRequest(replica_id=-1, isolation_level=isolation, topics=topics)

    return broker.ask(ApiKey.FETCH, 12, body)["responses"][0]["partitions"][0]


def partition(broker: Broker, topic: str, index: int) -> dict[str, Any]:
    """Offsets, records (with a checksum for the value), aborted transactions and producers."""
    start, end = (offset_at(broker, topic, index, which) for which in (-2, -1))
    records, offset = [], start
    while offset < end:
        data = bytes.fromhex(_fetch(broker, topic, index, offset, 0)["records"])
        assert data, f"{topic}-{index} has nothing at {offset}"
        for header, batch in split_batches(data):
            offset = header.base_offset + header.last_offset_delta + 1
            for each in iter_records(batch):
                value = None if each.value is None else zlib.crc32(each.value)
                records.append([each.offset, each.timestamp, repr((each.key, each.headers)), value])
    stable = _fetch(broker, topic, index, start, 1)
    described = broker.ask(
        ApiKey.DESCRIBE_PRODUCERS,
        0,
        lambda m: m.DescribeProducersRequest(
            topics=[m.TopicRequest(name=topic, partition_indexes=[index])]
        ),
    )
    fields = ("producer_id", "producer_epoch", "last_sequence", "current_txn_start_offset")
    producers = described["topics"][0]["partitions"][0]["active_producers"]
    return {
        "offsets": [start, stable["last_stable_offset"], end],
        "records": records,
        "aborted": stable["aborted_transactions"] or [],
        "producers": sorted([each[name] for name in fields] for each in producers),
    }


def _settings(broker: Broker, kind: int, name: str) -> dict[str, str]:
    def body(m: Any) -> Any:
        wanted = m.DescribeConfigsResource(
            resource_type=kind, resource_name=name, configuration_keys=None
        )
        return m.DescribeConfigsRequest(resources=[wanted])

    configs = broker.ask(ApiKey.DESCRIBE_CONFIGS, 4, body)["results"][0]["configs"]
    # A topic's internal state is read-only, and does not count among its own settings.
    return {
        each["name"]: each["value"]
        for each in configs
        if each["config_source"] in DYNAMIC or (kind == TOPIC and each["read_only"])
    }


def offsets(broker: Broker, group: str) -> list[Any]:
    """The committed offsets of a group."""
    found = broker.ask(
        ApiKey.OFFSET_FETCH, 7, lambda m: m.OffsetFetchRequest(group_id=group, topics=None)
    )
    return [[topic["name"], each] for topic in found["topics"] for each in topic["partitions"]]


def _groups(broker: Broker) -> dict[str, Any]:
    listed = broker.ask(ApiKey.LIST_GROUPS, 5, lambda m: m.ListGroupsRequest())["groups"]
    return {f"group {each['group_id']}": _group(broker, each) for each in listed}


def _group(broker: Broker, listed: dict[str, Any]) -> dict[str, Any]:
    name, kind = listed["group_id"], listed["group_type"].lower()
    if kind == "share":

        def body(m: Any) -> Any:
            wanted = m.DescribeShareGroupOffsetsRequestGroup(group_id=name, topics=None)
            return m.DescribeShareGroupOffsetsRequest(groups=[wanted])

        return {"type": kind, "offsets": broker.ask(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, 1, body)}
    key, version, body = {
        "classic": (15, 5, lambda m: m.DescribeGroupsRequest(groups=[name])),
        "consumer": (69, 0, lambda m: m.ConsumerGroupDescribeRequest(group_ids=[name])),
        "streams": (89, 0, lambda m: m.StreamsGroupDescribeRequest(group_ids=[name])),
    }[kind]
    (described,) = broker.ask(ApiKey(key), version, body)["groups"]
    return {"type": kind, "offsets": offsets(broker, name), **described}


def _security(broker: Broker) -> dict[str, Any]:
    any_acl = dict.fromkeys(
        ("resource_type_filter", "pattern_type_filter", "operation", "permission_type"), 1
    ) | dict.fromkeys(("resource_name_filter", "principal_filter", "host_filter"))
    acls = broker.ask(ApiKey.DESCRIBE_ACLS, 3, lambda m: m.DescribeAclsRequest(**any_acl))
    users = broker.ask(
        ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS,
        0,
        lambda m: m.DescribeUserScramCredentialsRequest(users=None),
    )
    quotas = broker.ask(ApiKey.DESCRIBE_CLIENT_QUOTAS, 1, lambda m: m.DescribeClientQuotasRequest())
    return {
        "rules": sorted(
            repr([each["resource_type"], each["resource_name"], each["pattern_type"], acl])
            for each in acls["resources"]
            for acl in each["acls"]
        ),
        "users": users["results"],
        "quotas": sorted(quotas["entries"], key=repr),
    }
