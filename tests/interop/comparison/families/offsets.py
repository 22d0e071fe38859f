"""ListOffsets, DeleteRecords, OffsetForLeaderEpoch and DescribeProducers."""

from random import Random

from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client
from tests.interop.comparison.families import partitions
from tests.interop.comparison.families.partitions import delete_records, fill, list_offsets
from tests.interop.comparison.run import Family


def by_time(random: Random, client: Client) -> None:
    """Times of records, and the negative ones with a meaning, also after records were deleted."""
    topic = client.topic(partitions=2)
    ends = fill(random, client, topic)
    has_deleted = random.random() < 0.4
    if has_deleted:
        delete_records(client, topic, {0: random.randint(0, ends[0])})
    for _ in range(8):
        times = [client.past_ms + random.randint(-1, 21), random.randint(-7, 0), -3]
        timestamp = random.choice(times)
        hidden = has_deleted and timestamp == -3
        list_offsets(
            client,
            topic,
            timestamp,
            when="the largest timestamp after DeleteRecords" if hidden else "",
            isolation_level=random.randrange(2),
            replica_id=random.choice([-1, -1, -1, -2]),
        )


def deleting(random: Random, client: Client) -> None:
    policy = random.choice(["delete", "delete", "delete", "compact", "compact,delete"])
    topic = client.topic(partitions=2, configs={"cleanup.policy": policy})
    ends = fill(random, client, topic)
    for _ in range(3):
        at = {index: random.randint(-2, end + 1) for index, end in enumerate(ends)}
        delete_records(client, topic, at)
        list_offsets(client, topic, random.choice([partitions.EARLIEST, partitions.LATEST]))
    partitions.produce(client, topic, 0, partitions.batch(random, client))
    partitions.read_all(client, topic)


def epochs(random: Random, client: Client) -> None:
    topic = client.topic()
    (end,) = fill(random, client, topic)
    if random.random() < 0.3:
        delete_records(client, topic, {0: random.randint(0, end)})
    first = client.first_epoch
    for _ in range(4):
        current = {"current_leader_epoch": random.choice([-1, first, first, first + 1, -2])}
        part = {"partition": 0, "leader_epoch": random.choice([-1, first, first + 1]), **current}
        client.call(
            ApiKey.OFFSET_FOR_LEADER_EPOCH,
            replica_id=random.choice([-1, -2]),
            topics=[{"topic": topic.name, "partitions": [part]}],
        )
        part = {"partition_index": 0, "timestamp": random.choice([-1, -2, 0]), **current}
        topics = [{"name": topic.name, "partitions": [part]}]
        client.call(ApiKey.LIST_OFFSETS, replica_id=-1, topics=topics)


def unusual(random: Random, client: Client) -> None:
    """The same unusual partitions in a request of each API."""
    topic = client.topic(partitions=2)
    fill(random, client, topic)
    choices = {
        "no topics": [],
        "no partitions": [(topic.name, [])],
        "an unknown topic": [(client.name("missing"), [0]), (topic.name, [0])],
        "an invalid name": [(random.choice(["", "?", "x" * 250]), [0])],
        "an unknown partition": [(topic.name, [0, 2, -1])],
        "a topic twice": [(topic.name, [0]), (topic.name, [1])],
        "a partition twice": [(topic.name, [0, 1, 0])],
    }
    requests = {
        ApiKey.LIST_OFFSETS: ("name", lambda n: {"partition_index": n, "timestamp": -1}),
        ApiKey.DELETE_RECORDS: ("name", lambda n: {"partition_index": n, "offset": 0}),
        ApiKey.OFFSET_FOR_LEADER_EPOCH: ("topic", lambda n: {"partition": n, "leader_epoch": -1}),
    }
    for api in random.sample(list(requests), 3):
        (name, part), when = requests[api], random.choice(list(choices))
        topics = [{name: each, "partitions": list(map(part, at))} for each, at in choices[when]]
        more = {"timeout": 30_000} if api is ApiKey.DELETE_RECORDS else {"replica_id": -1}
        client.call(api, when=when, topics=topics, **more)
    when = random.choice(list(choices))
    topics = [{"name": each, "partition_indexes": at} for each, at in choices[when]]
    client.call(ApiKey.DESCRIBE_PRODUCERS, when=when, topics=topics)


FAMILY = Family(
    "offsets",
    [by_time, by_time, deleting, epochs, unusual],
    [
        *(ApiKey.LIST_OFFSETS, ApiKey.DELETE_RECORDS),
        *(ApiKey.OFFSET_FOR_LEADER_EPOCH, ApiKey.DESCRIBE_PRODUCERS),
    ],
    seeds=200,
)
