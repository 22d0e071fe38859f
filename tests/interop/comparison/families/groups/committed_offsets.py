"""Committed offsets of groups without members, and the requests that other families share."""

from collections.abc import Sequence
from random import Random

from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client, Topic
from tests.interop.comparison.families.choices import TIMEOUT_MS, UNKNOWN_ID, coin, mostly, some
from tests.interop.comparison.run import Family

STATES = ("Empty", "stable", "PreparingRebalance", "CompletingRebalance", " Empty", "Dead", "no")
TYPES = ("classic", "Consumer", "share", "streams", "no")


def missing_topic(client: Client) -> Topic:
    return Topic(client.name("none"), UNKNOWN_ID, 1)


def _places(random: Random, topics: Sequence[Topic]) -> list[tuple[Topic, list[int]]]:
    return [
        (topic, some(random, range(topic.partitions)) + mostly(random, [], [-1], [99]))
        for topic in some(random, topics)
    ]


def commit(
    random: Random, client: Client, group: str, topics: Sequence[Topic], long=(), **member
) -> None:
    """`long`: metadata that is refused."""

    def offset(number: int) -> dict:
        return {
            "partition_index": number,
            "committed_offset": mostly(random, random.randrange(100), -1, -5, 2**63 - 1),
            "committed_leader_epoch": mostly(random, -1, -7),
            "committed_metadata": mostly(random, "", None, "ü", "ü" * 4096, *long, share=0.3),
        }

    client.call(
        ApiKey.OFFSET_COMMIT,
        group_id=group,
        retention_time=mostly(random, -1, 3_600_000),
        topics=[
            {"name": topic.name, "topic_id": topic.id, "partitions": list(map(offset, numbers))}
            for topic, numbers in _places(random, topics)
        ],
        **member,
    )


def fetch(random: Random, client: Client, group: str, topics: Sequence[Topic], **member) -> None:
    version = client.version(ApiKey.OFFSET_FETCH, 9 if member else 0)
    wanted = [
        {"name": topic.name, "partition_indexes": numbers}
        | ({"topic_id": topic.id} if version >= 8 else {})
        for topic, numbers in _places(random, topics)
    ]
    wanted = mostly(random, wanted, None if version >= 2 else [], [], share=0.4)
    asked = {"group_id": group, "topics": wanted}
    if version >= 8:
        asked = {"groups": [asked | member, *mostly(random, [], [{"group_id": client.name("no")}])]}
    is_nobody = member.get("member_id") == "" and member["member_epoch"] < 0
    when = "an empty member id without an epoch" if is_nobody else ""
    client.call(ApiKey.OFFSET_FETCH, version, when=when, require_stable=coin(random), **asked)


def delete(random: Random, client: Client, group: str, topics: Sequence[Topic]) -> None:
    client.call(
        ApiKey.OFFSET_DELETE,
        group_id=group,
        topics=[
            {"name": topic.name, "partitions": [{"partition_index": each} for each in numbers]}
            for topic, numbers in _places(random, topics)
        ],
    )


def list_groups(random: Random, client: Client) -> None:
    def only_own(response) -> None:
        prefix = client.name("")
        response.groups = [each for each in response.groups if each.group_id.startswith(prefix)]

    client.call(
        ApiKey.LIST_GROUPS,
        states_filter=mostly(random, [], some(random, STATES), share=0.4),
        types_filter=mostly(random, [], some(random, TYPES), share=0.4),
        only=only_own,
    )


def describe_as_any_kind(random: Random, client: Client, group: str) -> None:
    groups = [group, *mostly(random, [], [client.name("no")], [""])]
    api = random.choice(
        [ApiKey.CONSUMER_GROUP_DESCRIBE, ApiKey.SHARE_GROUP_DESCRIBE, ApiKey.STREAMS_GROUP_DESCRIBE]
    )
    client.call(api, group_ids=groups, include_authorized_operations=coin(random))
    client.call(
        ApiKey.DESCRIBE_GROUPS, groups=groups[:1], include_authorized_operations=coin(random)
    )


def without_members(random: Random, client: Client) -> None:
    topics = [client.topic("a", 3), client.topic("b"), missing_topic(client)]
    group = client.name(random.choice(["g", "ü /:"]))
    for _ in range(12):
        step = random.randrange(10)
        if step < 2:
            commit(random, client, group, topics)
        elif step == 2:
            commit(
                random,
                client,
                group,
                topics,
                generation_id_or_member_epoch=mostly(random, -1, 0, 1, -2),
                member_id=mostly(random, "", "somebody"),
                group_instance_id=mostly(random, None, "instance"),
            )
        elif step < 6:
            fetch(random, client, group, topics)
        elif step == 6:
            delete(random, client, mostly(random, group, ""), topics)
        elif step == 7:
            list_groups(random, client)
        elif step == 8:
            describe_as_any_kind(random, client, group)
        else:
            client.call(
                ApiKey.DELETE_GROUPS,
                groups_names=[group, client.name("no"), group][: random.randint(0, 3)],
            )
    fetch(random, client, group, topics)


def of_deleted_topics(random: Random, client: Client) -> None:
    topics, group = [client.topic("a", 2), client.topic("b")], client.name("g")
    for _ in range(3):
        commit(random, client, group, topics)
    client.ask(ApiKey.DELETE_TOPICS, 5, topic_names=[topics[0].name], timeout=TIMEOUT_MS)
    client.settle()
    client.ask(
        ApiKey.OFFSET_FETCH,
        7,
        until=lambda response: topics[0].name not in [each.name for each in response.topics],
        group_id=group,
        topics=None,
    )
    if coin(random):
        topics.append(client.topic("a", 2))
    for _ in range(3):
        fetch(random, client, group, topics[-2:])
        commit(random, client, group, topics[-2:], long=("x" * 4097, "🙂" * 2049))


FAMILY = Family(
    "committed_offsets",
    [without_members, without_members, without_members, of_deleted_topics],
    [ApiKey.OFFSET_COMMIT, ApiKey.OFFSET_FETCH, ApiKey.OFFSET_DELETE],
    seeds=120,
)
