"""Streams groups (KIP-1071), and requests of one kind of group for a group of another."""

from random import Random

from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client, Topic, errors
from tests.interop.comparison.families.choices import LONG_MS, coin, mostly
from tests.interop.comparison.families.groups import committed_offsets as offsets
from tests.interop.comparison.families.groups import share_groups
from tests.interop.comparison.families.groups.classic_groups import subscription
from tests.interop.comparison.run import Family

HEARTBEAT = ApiKey.STREAMS_GROUP_HEARTBEAT
UNCHANGED = dict.fromkeys(
    [
        "active_tasks",
        "standby_tasks",
        "warmup_tasks",
        "client_tags",
        "task_offsets",
        "task_end_offsets",
    ]
)
NO_TASKS = {"active_tasks": [], "standby_tasks": [], "warmup_tasks": []}


def _joining(group: str, member: str, *subtopologies: dict) -> dict:
    return {
        "group_id": group,
        "member_id": member,
        "member_epoch": 0,
        "rebalance_timeout": LONG_MS,
        "process_id": f"process of {member}",
        "topology": {"epoch": 0, "subtopologies": list(subtopologies)},
        **UNCHANGED | NO_TASKS,
    }


def _reading(*names: str, **more) -> dict:
    return {"subtopology_id": "0", "source_topics": list(names), **more}


def one_member(random: Random, client: Client) -> None:
    topics, group = [client.topic("a", 2), client.topic("b", 3)], client.name("g")
    a, b = (each.name for each in topics)
    part = random.choice(
        [
            *[_reading(a), _reading(a, b)] * 2,
            _reading(a, client.name("none")),
            _reading(a, b, copartition_groups=[{"source_topics": [0, 1]}]),
        ]
    )
    # Kafka fails on a member with an endpoint while topics are not ready.
    is_ready = part in (_reading(a), _reading(a, b))
    endpoint = {"host": "localhost", "port": 8080} if is_ready and coin(random) else None
    joins = _joining(group, "first", part) | {
        "user_endpoint": endpoint,
        "client_tags": random.choice([None, [{"key": "zone", "value": "a"}]]),
        "rack_id": mostly(random, None, "rack"),
    }
    client.settle()
    joined = client.call(HEARTBEAT, **joins)
    who = {"group_id": group, "member_id": "first", "member_epoch": joined.member_epoch}
    who |= UNCHANGED | {"endpoint_information_epoch": joined.endpoint_information_epoch}
    for _ in range(5):
        client.call(HEARTBEAT, **random.choice(_heartbeats(client, who, joins)))
        _probe(random, client, who, topics)
    tasks = [{"subtopology_id": "0", "partitions": [0, 1]}] if is_ready else []
    client.call(HEARTBEAT, **who | NO_TASKS | {"active_tasks": tasks})
    if is_ready:
        tasks = [{"subtopology_id": "9", "partitions": [0]}]
        client.call(HEARTBEAT, when="an unknown task", **who | NO_TASKS | {"active_tasks": tasks})
    if coin(random):
        client.call(HEARTBEAT, **who, shutdown_application=True)
    client.call(ApiKey.DELETE_GROUPS, groups_names=[group])
    client.call(HEARTBEAT, **who | {"member_epoch": -1})
    _probe(random, client, who, topics)
    client.call(ApiKey.DELETE_GROUPS, groups_names=[group])
    client.call(HEARTBEAT, when="joining without lists of tasks", **joins | dict.fromkeys(NO_TASKS))


def _heartbeats(client: Client, who: dict, joins: dict) -> list[dict]:
    """None of them changes the group."""
    other = joins | {"member_id": "second"}
    counted = [{"name": client.name("changelog"), "partitions": 2}]
    parts = [
        _reading("a b"),
        _reading("__consumer_offsets"),
        _reading(source_topic_regex=["a.*"]),
        _reading(client.name("a"), state_changelog_topics=counted),
    ]
    faults = [
        *({}, {}, {"group_id": ""}, {"group_id": client.name("no")}, {"member_id": ""}),
        *({"member_id": "somebody"}, {"rack_id": ""}, {"instance_id": ""}, {"active_tasks": []}),
        *({"member_epoch": each} for each in (-3, -2, who["member_epoch"] + 5)),
        {"topology": joins["topology"]},
    ]
    return [
        *[who | each for each in faults],
        *[other | {name: None} for name in ("topology", "active_tasks")],
        other | {"rebalance_timeout": -1},
        _joining(who["group_id"], "second", _reading(client.name("another"))),
        *[_joining(client.name("new"), "first", each) for each in parts],
    ]


def _probe(random: Random, client: Client, who: dict, topics: list[Topic]) -> None:
    group, epoch = who["group_id"], mostly(random, who["member_epoch"], -1, 99, share=0.3)
    member = {"member_id": mostly(random, who["member_id"], "", "somebody")}
    steps = [
        lambda: client.call(ApiKey.STREAMS_GROUP_DESCRIBE, group_ids=[group]),
        lambda: offsets.commit(
            random, client, group, topics, generation_id_or_member_epoch=epoch, **member
        ),
        lambda: offsets.fetch(random, client, group, topics, member_epoch=epoch, **member),
        lambda: offsets.delete(random, client, group, topics),
        lambda: offsets.list_groups(random, client),
    ]
    random.choice([steps[0], *steps])()


def internal_topics(random: Random, client: Client) -> None:
    source, group = client.topic("a", random.randint(1, 3)), client.name("g")
    changelog, repartition = client.name("changelog"), client.name("repartition")
    compacted = [{"key": "cleanup.policy", "value": "compact"}]
    second = {
        "subtopology_id": "1",
        "repartition_source_topics": [{"name": repartition, "partitions": random.choice([0, 2])}],
        "state_changelog_topics": [{"name": changelog, "topic_configs": compacted}],
    }
    joins = _joining(
        group, "first", _reading(source.name, repartition_sink_topics=[repartition]), second
    )
    client.clean_up(changelog)
    client.clean_up(repartition)
    client.settle()
    client.call(HEARTBEAT, **joins)
    client.ask(
        HEARTBEAT,
        until=lambda response: response.active_tasks,
        **joins,
    )
    for name in (changelog, repartition):  # quorate shows them when they have leaders
        client.call(ApiKey.METADATA, until=lambda found: not errors(found), topics=[{"name": name}])
    client.call(ApiKey.STREAMS_GROUP_DESCRIBE, group_ids=[group], include_topology_description=True)


def other_kinds(random: Random, client: Client) -> None:
    """A member of one kind joins, and may leave. Then one of another kind tries."""
    topic, group = client.topic("a", 2), client.name("g")
    client.settle()
    first, second = random.sample([_classic, _consumer, _share, _streams, _offsets], 2)
    leave = first(client, group, topic, first=True)
    if coin(random) or {first, second} == {_classic, _consumer}:
        leave()
    second(client, group, topic, first=False)
    offsets.list_groups(random, client)
    offsets.fetch(random, client, group, [topic])
    offsets.delete(random, client, group, [topic])
    client.call(ApiKey.HEARTBEAT, group_id=group, member_id="somebody", generation_id=1)
    client.call(ApiKey.SYNC_GROUP, 4, group_id=group, member_id="somebody", generation_id=1)
    client.call(ApiKey.LEAVE_GROUP, group_id=group, member_id="x", members=[{"member_id": "x"}])
    client.call(ApiKey.DELETE_SHARE_GROUP_OFFSETS, group_id=group, topics=[{"topic_name": "none"}])


def _classic(client: Client, group: str, topic: Topic, first: bool):
    joined = client.call(
        ApiKey.JOIN_GROUP,
        client.version(ApiKey.JOIN_GROUP, 1, 3),
        group_id=group,
        session_timeout=LONG_MS,
        rebalance_timeout=LONG_MS,
        protocol_type="consumer",
        protocols=[{"name": "range", "metadata": subscription([topic])}],
    )
    return lambda: client.call(ApiKey.LEAVE_GROUP, 2, group_id=group, member_id=joined.member_id)


def _consumer(client: Client, group: str, topic: Topic, first: bool):
    api, who = ApiKey.CONSUMER_GROUP_HEARTBEAT, {"group_id": group, "member_id": "consumer"}
    names = [topic.name]
    client.call(
        api, **who, rebalance_timeout=LONG_MS, subscribed_topic_names=names, topic_partitions=[]
    )
    return lambda: client.call(api, **who, member_epoch=-1)


def _share(client: Client, group: str, topic: Topic, first: bool):
    who = {"group_id": group, "member_id": "worker"}
    if first:
        share_groups.join(client, group, "worker", topic)
    else:
        client.call(share_groups.HEARTBEAT, **who, subscribed_topic_names=[topic.name])
    return lambda: client.call(share_groups.HEARTBEAT, **who, member_epoch=-1)


def _streams(client: Client, group: str, topic: Topic, first: bool):
    client.call(HEARTBEAT, **_joining(group, "streams", _reading(topic.name)))
    return lambda: client.call(HEARTBEAT, group_id=group, member_id="streams", member_epoch=-1)


def _offsets(client: Client, group: str, topic: Topic, first: bool):
    partitions = [{"partition_index": 0, "committed_offset": 5}]
    topics = [{"name": topic.name, "topic_id": topic.id, "partitions": partitions}]
    client.call(ApiKey.OFFSET_COMMIT, group_id=group, topics=topics)
    return lambda: None


FAMILY = Family(
    "streams_groups",
    [one_member, one_member, one_member, internal_topics],
    [HEARTBEAT, ApiKey.STREAMS_GROUP_DESCRIBE],
    seeds=60,
)
OTHER_KINDS = Family("kinds_of_groups", [other_kinds], [], seeds=80)
