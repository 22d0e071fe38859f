"""Topics: creating, growing, describing and deleting them, and the places of their replicas."""

from random import Random

from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client
from tests.interop.comparison.families.choices import TIMEOUT_MS, UNKNOWN_ID, coin, mostly, some
from tests.interop.comparison.run import Family

ILLEGAL_NAMES = ("", ".", "..", "a b", "ü", "a/b", "x" * 250)


def creation(random: Random, client: Client) -> None:
    names = [client.name(each) for each in ("a", "b", "c.d", "c_d", "e" * 40)]
    for name in names:
        client.clean_up(name)
    created: list[str] = []
    for _ in range(5):
        wanted = [mostly(random, each, *ILLEGAL_NAMES) for each in some(random, names)]
        if {names[2], names[3]} <= set(wanted):
            wanted.remove(names[3])  # Kafka overlooks a collision within one request
        wanted += mostly(random, [], wanted[:1])
        taken = [each.replace(".", "_") for each in created]
        fresh = [each for each in names if each.replace(".", "_") not in taken]
        validates = mostly(random, False, True, share=0.3)
        response = client.call(
            ApiKey.CREATE_TOPICS,
            topics=[_new_topic(random, name, may_err=name in fresh) for name in wanted],
            timeout=TIMEOUT_MS,
            validate_only=validates,
            only=_without_defaults,
        )
        created += [each.name for each in response.topics if not (each.error_code or validates)]
        client.catch_up()
    _describe(random, client, names)


def _new_topic(random: Random, name: str, may_err: bool) -> dict:
    """With one fault at most: of several, a broker may report any."""
    configs = [
        {"name": "retention.ms", "value": "3600000"},
        {"name": "cleanup.policy", "value": "compact"},
    ]
    topic = {
        "name": name,
        "configs": configs[: random.randrange(3)],
        "num_partitions": -1,
        "replication_factor": -1,
    }
    faults = [
        {"configs": [{"name": key, "value": value}]}
        for key, value in (("retention.ms", None), ("retention.ms", "soon"), ("no.such", "1"))
    ]
    if random.random() < 0.3:
        topic |= _assigned(random.choice([[0], [1, 0]]), [1])
        faults += [_assigned(each, [1]) for each in ([1], [0, 0], [0, 2], [-1])]
        faults += [_assigned([0], each) for each in ([], [1, 1], [7], [1, 7])]
        faults += [{"num_partitions": 1}, {"replication_factor": 1}]
    else:
        topic["num_partitions"] = random.choice([-1, 1, 3])
        topic["replication_factor"] = random.choice([-1, 1])
        faults += [{"num_partitions": each} for each in (0, -2)]
        faults += [{"replication_factor": each} for each in (0, -2, 2, 100)]
    return topic | mostly(random, {}, *faults, share=0.5 * may_err)


def _assigned(numbers: list[int], nodes: list[int]) -> dict:
    return {"assignments": [{"partition_index": each, "broker_ids": nodes} for each in numbers]}


def _nodes(random: Random) -> list[int]:
    return mostly(random, [1], [], [1, 1], [7], [1, 7], [-1], share=0.25)


def _without_defaults(response) -> None:
    """The family of settings compares those."""
    for topic in response.topics:
        topic.configs = topic.configs and [one for one in topic.configs if one.config_source == 1]


def growth(random: Random, client: Client) -> None:
    names = [client.topic("a", 2).name, client.topic("b").name, client.name("none")]
    for _ in range(4):
        wanted = [mostly(random, each, *ILLEGAL_NAMES) for each in some(random, names)]
        client.call(
            ApiKey.CREATE_PARTITIONS,
            topics=[_more(random, name) for name in wanted + mostly(random, [], wanted[:1])],
            timeout=TIMEOUT_MS,
            validate_only=mostly(random, False, True, share=0.3),
        )
    client.catch_up()
    _describe(random, client, names)
    client.call(
        ApiKey.CREATE_PARTITIONS,
        when="an empty list of assignments",
        topics=[{"name": names[0], "count": 9, "assignments": []}],
        timeout=TIMEOUT_MS,
        validate_only=True,
    )


def _more(random: Random, name: str) -> dict:
    assignments = [{"broker_ids": _nodes(random)} for _ in range(random.randint(1, 2))]
    return {
        "name": name,
        "count": mostly(random, random.randint(2, 4), 0, -1, 1),
        "assignments": random.choice([None, assignments]),
    }


def deletion(random: Random, client: Client) -> None:
    topics = [client.topic(each) for each in "abc"]
    names = [*[each.name for each in topics], client.name("none")]
    ids = [*[each.id for each in topics], UNKNOWN_ID]
    for _ in range(3):
        items = [{"name": mostly(random, each, "", "a b")} for each in some(random, names, 0, 2)]
        version = random.choice([client.version(ApiKey.DELETE_TOPICS), 6])
        if version >= 6:
            items += [{"name": None, "topic_id": each} for each in some(random, ids, 0, 2)]
        items += mostly(random, [], items[:1])
        if version >= 6:
            items += mostly(random, [], [{"name": None}], [{"name": names[0], "topic_id": ids[0]}])
        client.call(
            ApiKey.DELETE_TOPICS,
            version,
            topics=items,
            topic_names=[each["name"] for each in items],
            timeout=TIMEOUT_MS,
        )
        client.catch_up()
    _describe(random, client, names)


def description(random: Random, client: Client) -> None:
    topics = [client.topic("a", 3), client.topic("b", 2), client.topic("d")]
    names = [*[each.name for each in topics], client.name("c")]
    for _ in range(3):
        _describe(random, client, [mostly(random, each, *ILLEGAL_NAMES[1:]) for each in names])
        ids = some(random, [*[each.id for each in topics], UNKNOWN_ID])
        items = [{"topic_id": each, "name": random.choice([None, "", names[0]])} for each in ids]
        client.call(ApiKey.METADATA, client.version(ApiKey.METADATA, 10), topics=items)
    client.call(ApiKey.METADATA, 12, topics=[{"topic_id": topics[0].id}] * 2)
    mixed = [{"topic_id": topics[0].id, "name": None}, {"name": names[1]}]
    client.call(ApiKey.METADATA, 12, when="topics by id and by name", topics=mixed)
    for _ in range(3):
        cursor = {"topic_name": random.choice(names), "partition_index": random.randint(-1, 3)}
        client.call(
            ApiKey.DESCRIBE_TOPIC_PARTITIONS,
            topics=[{"name": each} for each in some(random, names, 2, 4)],
            response_partition_limit=random.choice([-1, 0, 1, 2, 3, 5, 2000]),
            cursor=random.choice([None, cursor]),
        )
    version = client.version(ApiKey.METADATA)
    client.call(
        ApiKey.METADATA,
        version,
        topics=random.choice([None, []]) if version else [],
        until=lambda _: True,
        only=lambda response: _only_own(client, response),
    )


def _only_own(client: Client, response) -> None:
    own = [each for each in response.topics if each.name.startswith(client.name(""))]
    response.topics = sorted(own, key=lambda each: each.name)


def _describe(random: Random, client: Client, names: list[str]) -> None:
    """No name may be empty: Kafka's authorizer fails on that."""
    items = [{"name": each} for each in names + mostly(random, [], names[:1])]
    client.call(
        ApiKey.METADATA,
        topics=items,
        allow_auto_topic_creation=coin(random),
        include_cluster_authorized_operations=coin(random),
        include_topic_authorized_operations=coin(random),
        only=lambda response: response.topics.sort(key=lambda each: each.name),
    )
    client.call(ApiKey.DESCRIBE_TOPIC_PARTITIONS, topics=items)


def replicas(random: Random, client: Client) -> None:
    names = [client.topic("a", 2).name, client.topic("b").name, client.name("none")]

    def places() -> list[tuple[str, list[int]]]:
        return [(name, some(random, [0, 1, 2, -1], 0)) for name in some(random, names)]

    for _ in range(3):
        resizes = coin(random)
        client.call(
            ApiKey.ALTER_PARTITION_REASSIGNMENTS,
            timeout=TIMEOUT_MS,
            allow_replication_factor_change=resizes,
            topics=[
                {"name": name, "partitions": [_move(random, each, resizes) for each in numbers]}
                for name, numbers in places()
            ],
        )
        topics = [{"name": name, "partition_indexes": numbers} for name, numbers in places()]
        client.call(ApiKey.LIST_PARTITION_REASSIGNMENTS, topics=mostly(random, topics, None))
        topics = [{"topic": name, "partitions": numbers} for name, numbers in places()]
        client.call(ApiKey.DESCRIBE_LOG_DIRS, topics=topics)
        version = client.version(ApiKey.ELECT_LEADERS)
        client.call(
            ApiKey.ELECT_LEADERS,
            version,
            election_type=mostly(random, random.randrange(2), 2),
            topic_partitions=topics,
            timeout=TIMEOUT_MS,
        )


def _move(random: Random, number: int, resizes: bool) -> dict:
    nodes = _nodes(random) if resizes else mostly(random, [1], [7])
    return {"partition_index": number, "replicas": mostly(random, nodes, None, share=0.3)}


FAMILY = Family(
    "topics",
    [creation, growth, deletion, description, replicas],
    [
        *(ApiKey.CREATE_TOPICS, ApiKey.CREATE_PARTITIONS, ApiKey.DELETE_TOPICS, ApiKey.METADATA),
        *(ApiKey.DESCRIBE_TOPIC_PARTITIONS, ApiKey.DESCRIBE_LOG_DIRS, ApiKey.ELECT_LEADERS),
        *(ApiKey.ALTER_PARTITION_REASSIGNMENTS, ApiKey.LIST_PARTITION_REASSIGNMENTS),
    ],
    seeds=200,
)
