"""Fetch: offsets, limits, epochs, waiting and sessions. `transactions` has the isolation levels."""

from random import Random
from typing import Any

from partitions.protocol.records import Codec
from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client
from tests.interop.comparison.families import partitions
from tests.interop.comparison.families.partitions import fill, wanted
from tests.interop.comparison.run import Family

SESSIONS, TOPIC_IDS = 7, 13
"""The first versions with them."""


def offsets(random: Random, client: Client) -> None:
    """In the log, at its ends and beyond them."""
    topic = client.topic(partitions=2)
    ends = fill(random, client, topic)
    if random.random() < 0.5:
        partitions.delete_records(client, topic, {0: random.randint(0, ends[0])})
    for _ in range(6):
        at = {index: random.randint(-1, end + 1) for index, end in enumerate(ends)}
        client.call(
            ApiKey.FETCH,
            isolation_level=random.randrange(2),
            rack_id=random.choice(["", "", "rack"]),
            topics=[wanted(topic, at, log_start_offset=random.choice([-1, 0, 99]))],
        )


def limits(random: Random, client: Client) -> None:
    """The first batch is returned whatever its size."""
    topic = client.topic(partitions=3)
    ends = fill(random, client, topic)
    sizes = [0, 1, 61, 100, 150, 300, 1000]
    for _ in range(6):
        indexes = random.sample(range(3), random.randint(1, 3))
        at = {index: random.randint(0, ends[index]) for index in indexes}
        size = random.choice([*sizes, partitions.MEBIBYTE])
        max_bytes = random.choice([*sizes, 2**31 - 1, 2**31 - 1])
        client.call(
            ApiKey.FETCH,
            when="small limits",
            max_bytes=max_bytes,
            isolation_level=random.randrange(2),
            topics=[wanted(topic, at, partition_max_bytes=size)],
        )


def epochs(random: Random, client: Client) -> None:
    """Fenced and unknown leader epochs (KIP-320), and diverging logs (KIP-595)."""
    topic = client.topic()
    (end,) = fill(random, client, topic)
    first = client.first_epoch
    for _ in range(6):
        fields = {
            "current_leader_epoch": random.choice([-1, first, first, first + 1, -2]),
            "last_fetched_epoch": random.choice([-1, first, first, first + 1]),
        }
        client.call(ApiKey.FETCH, topics=[wanted(topic, {0: random.randint(0, end + 2)}, **fields)])


def unusual(random: Random, client: Client) -> None:
    topic = client.topic(partitions=2)
    fill(random, client, topic)
    both = wanted(topic, {0: 0, 1: 0})
    requests: dict[str, Any] = {
        "no topics": {"topics": []},
        "no partitions": {"topics": [wanted(topic, {})]},
        "an unknown topic": {"topics": [wanted(partitions.missing(client), {0: 0}), both]},
        "an unknown partition": {"topics": [wanted(topic, {0: 0, 2: 0, -1: 0})]},
        "an invalid name": {
            "topics": [wanted(partitions.missing(client)._replace(name="?"), {0: 0})]
        },
        "a topic twice": {"topics": [wanted(topic, {0: 0}), wanted(topic, {1: 0})]},
        "a partition twice": {"topics": [both, wanted(topic, {0: 1})]},
        "negative times": {"topics": [both], "max_wait": -1, "min_bytes": -1},
        "a negative limit": {"topics": [wanted(topic, {0: 0})], "max_bytes": -1},
        "a debugging consumer": {"topics": [both], "replica_id": -2},
        "another cluster's id": {"topics": [both], "cluster_id": "other"},
    }
    for when in random.sample(list(requests), 4):
        client.call(ApiKey.FETCH, when=when, isolation_level=random.randrange(2), **requests[when])


def codecs(random: Random, client: Client) -> None:
    """Old versions cannot read zstd."""
    codec = random.choice(["producer", "producer", "zstd", "gzip", "uncompressed"])
    topic = client.topic(configs={"compression.type": codec})
    fill(random, client, topic, list(Codec))
    for _ in range(3):
        client.call(ApiKey.FETCH, topics=[wanted(topic, {0: 0})])


def waiting(random: Random, client: Client) -> None:
    """A long poll ends with enough records, or at its time."""
    topic = client.topic()
    (end,) = fill(random, client, topic)
    client.call(ApiKey.FETCH, max_wait=20, min_bytes=10_000, topics=[wanted(topic, {0: 0})])
    client.call(ApiKey.FETCH, max_wait=20, min_bytes=1, topics=[wanted(topic, {0: end, 1: 0})])
    response = client.another().start(
        ApiKey.FETCH,
        when="a batch is written during the request",
        max_wait=50_000,
        min_bytes=1,
        isolation_level=random.randrange(2),
        topics=[wanted(topic, {0: end})],
    )
    partitions.produce(client, topic, 0, partitions.batch(random, client))
    response()


def sessions(random: Random, client: Client) -> None:
    """Partitions are added, moved and forgotten, while records are written and deleted."""
    topic, missing = client.topic(partitions=3), partitions.missing(client)
    ends = fill(random, client, topic)
    version = client.version(ApiKey.FETCH, SESSIONS)
    common = {"isolation_level": random.randrange(2)}
    first = [wanted(topic, dict.fromkeys(range(random.randint(0, 3)), 0))]
    session = client.call(ApiKey.FETCH, version, session_epoch=0, topics=first, **common).session_id
    for epoch in range(1, random.randint(3, 9)):
        index = random.randrange(3)
        if random.random() < 0.3:
            partitions.produce(client, topic, index, partitions.batch(random, client, 1))
            ends[index] += 1
        elif random.random() < 0.15:
            partitions.delete_records(client, topic, {index: -1})
        forgotten = {"topic": topic.name, "topic_id": topic.id, "partitions": [random.randrange(4)]}
        changes = [
            *([], [wanted(topic, {index: ends[index]})], [wanted(topic, dict(enumerate(ends)))])
            * 3,
            *([wanted(topic, {index: 99})], [wanted(topic, {3: 0})], [wanted(missing, {0: 0})]),
        ]
        client.call(
            ApiKey.FETCH,
            version,
            session_id=session,
            session_epoch=epoch,
            topics=random.choice(changes),
            forgotten_topics_data=random.choice([[], [], [forgotten]]),
            **common,
        )
    client.call(ApiKey.FETCH, version, session_id=session, session_epoch=-1)


def wrong_sessions(random: Random, client: Client) -> None:
    topic = client.topic()
    version = client.version(ApiKey.FETCH, SESSIONS)
    topics = [wanted(topic, {0: 0})]
    session = client.call(ApiKey.FETCH, version, session_epoch=0, topics=topics).session_id
    for _ in range(4):
        client.call(
            ApiKey.FETCH,
            random.choice([version, version, TOPIC_IDS - 1, TOPIC_IDS]),
            session_id=random.choice([session, session, session, 0, -5]),
            session_epoch=random.choice([1, 1, 2, 2, 3, 0, -1, -2]),
            topics=topics,
        )


def recreated(random: Random, client: Client) -> None:
    """The topic is deleted and created again while a session reads it."""
    old = client.topic()
    fill(random, client, old)
    version = client.version(ApiKey.FETCH, SESSIONS)
    topics = [wanted(old, {0: 0})]
    session = client.call(ApiKey.FETCH, version, session_epoch=0, topics=topics).session_id
    partitions.delete_topic(client, old)
    when = "a session's topic was deleted"
    client.call(ApiKey.FETCH, version, when=when, session_id=session, session_epoch=1)
    fill(random, client, client.topic())
    client.call(ApiKey.FETCH, version, when=when, session_id=session, session_epoch=2)
    client.call(ApiKey.FETCH, topics=topics)
    partitions.produce(client, old, 0, partitions.batch(random, client))


def moved_session(random: Random, client: Client) -> None:
    """The client has connected again."""
    topics = [wanted(client.topic(), {0: 0})]
    version = client.version(ApiKey.FETCH, SESSIONS)
    session = client.call(ApiKey.FETCH, version, session_epoch=0, topics=topics).session_id
    when = "a session goes on over another connection"
    client.another().call(ApiKey.FETCH, version, when=when, session_id=session, session_epoch=1)


FAMILY = Family(
    "fetch",
    [
        *(offsets, limits, sessions, unusual) * 2,
        *(epochs, codecs, waiting, wrong_sessions, recreated, moved_session),
    ],
    [ApiKey.FETCH],
    seeds=280,
)
