"""A client that has only some permissions on a topic and a group, which may not exist."""

from random import Random

from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client, Topic
from tests.interop.comparison.families.admin import security
from tests.interop.comparison.families.choices import GROUP, LONG_MS, TIMEOUT_MS, TOPIC, some
from tests.interop.comparison.families.groups import committed_offsets as offsets
from tests.interop.comparison.run import Family

READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, _, DESCRIBE_CONFIGS, ALTER_CONFIGS = range(3, 12)
OPERATIONS = (READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS)


def some_permissions(random: Random, client: Client) -> None:
    topics, group = [client.topic("a"), offsets.missing_topic(client)], client.name("g")
    offsets.commit(random, client, group, topics[:1])
    acls = []
    for kind in (security.TOPIC, security.GROUP):
        allowed = [("User:ANONYMOUS", each) for each in some(random, OPERATIONS, 0, 4)]
        acls += [
            {
                "resource_type": kind,
                "resource_name": client.name(""),
                "resource_pattern_type": security.PREFIXED,
                "principal": principal,
                "host": "*",
                "operation": operation,
                "permission_type": security.ALLOW,
            }
            for principal, operation in [("User:another", READ), *allowed]
        ]
    may_delete = (security.TOPIC, DELETE) in [
        (each["resource_type"], each["operation"]) for each in acls
    ]
    client.ask(ApiKey.CREATE_ACLS, creations=acls)
    client.settle()
    try:
        for step in (offsets.commit, offsets.fetch, offsets.delete):
            step(random, client, group, topics)
        offsets.describe_as_any_kind(random, client, group)
        requests = [*_of_topic(random.choice(topics)), *_of_group(group, topics[0])]
        for api, fields in random.sample(requests, 10):
            client.call(api, **fields)
        topic = random.choice(topics)
        by = random.choice([{"name": topic.name}, {"name": None, "topic_id": topic.id}])
        client.call(ApiKey.METADATA, 12, topics=[by], include_topic_authorized_operations=True)
        client.call(ApiKey.DELETE_GROUPS, groups_names=[group])
        when = "" if may_delete else "DELETE on the cluster, but not on the topic"
        client.call(
            ApiKey.DELETE_TOPICS, 5, when=when, topic_names=[topic.name], timeout=TIMEOUT_MS
        )
    finally:
        client.ask(ApiKey.DELETE_ACLS, filters=[security.every_acl(client.name(""))])


def _of_topic(topic: Topic) -> list[tuple[ApiKey, dict]]:
    more = [{"name": topic.name, "count": 2, "assignments": None}]
    return [
        (ApiKey.METADATA, {"topics": [{"name": topic.name}]}),
        (ApiKey.DESCRIBE_TOPIC_PARTITIONS, {"topics": [{"name": topic.name}]}),
        (ApiKey.CREATE_PARTITIONS, {"topics": more, "validate_only": True, "timeout": TIMEOUT_MS}),
        *_of_settings(TOPIC, topic.name),
    ]


def _of_settings(kind: int, name: str) -> list[tuple[ApiKey, dict]]:
    resource = {"resource_type": kind, "resource_name": name}
    return [
        (ApiKey.DESCRIBE_CONFIGS, {"resources": [resource | {"configuration_keys": ["none"]}]}),
        (ApiKey.ALTER_CONFIGS, {"resources": [resource], "validate_only": True}),
        (ApiKey.INCREMENTAL_ALTER_CONFIGS, {"resources": [resource], "validate_only": True}),
    ]


def _of_group(group: str, topic: Topic) -> list[tuple[ApiKey, dict]]:
    who = {"group_id": group, "member_id": "somebody"}
    subscribes = who | {"member_epoch": 5, "subscribed_topic_names": [topic.name]}
    named = [{"topic_name": topic.name, "partitions": [0]}]
    return [
        (ApiKey.FIND_COORDINATOR, {"key": group, "coordinator_keys": [group]}),
        (ApiKey.JOIN_GROUP, who | {"session_timeout": LONG_MS}),
        (ApiKey.SYNC_GROUP, who | {"protocol_type": "consumer", "protocol_name": "range"}),
        (ApiKey.HEARTBEAT, who),
        (ApiKey.LEAVE_GROUP, who | {"members": [{"member_id": "somebody"}]}),
        (ApiKey.CONSUMER_GROUP_HEARTBEAT, subscribes),
        (ApiKey.SHARE_GROUP_HEARTBEAT, subscribes),
        (ApiKey.STREAMS_GROUP_HEARTBEAT, who | {"member_epoch": 5}),
        (ApiKey.SHARE_FETCH, who | {"share_session_epoch": 1}),
        (ApiKey.SHARE_ACKNOWLEDGE, who | {"share_session_epoch": 1}),
        (ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS, {"groups": [{"group_id": group, "topics": named}]}),
        (
            ApiKey.DELETE_SHARE_GROUP_OFFSETS,
            {"group_id": group, "topics": [{"topic_name": topic.name}]},
        ),
        *_of_settings(GROUP, group),
    ]


FAMILY = Family("rights", [some_permissions], [], seeds=80)
