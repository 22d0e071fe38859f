"""Producers with ids: sequence numbers, duplicates and epochs."""

from random import Random
from typing import Any

from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client, Topic
from tests.interop.comparison.families import partitions
from tests.interop.comparison.run import Family

SEQUENCES = 1 << 31


class Producer:
    def __init__(self, random: Random, client: Client, topic: Topic) -> None:
        self._random, self._client, self._topic = random, client, topic
        self.id = client.call(ApiKey.INIT_PRODUCER_ID, transactional_id=None).producer_id
        self.epoch = self.sequence = 0
        self.sent: list[bytearray] = []

    def send(self, epoch: int | None = None, sequence: int | None = None, **fields: Any) -> None:
        """By default the next batch. The producer goes on from one that is accepted."""
        epoch = self.epoch if epoch is None else epoch
        sequence = self.sequence if sequence is None else sequence
        count = self._random.randint(1, 3)
        header = {"producer_id": self.id, "producer_epoch": epoch, "base_sequence": sequence}
        data = partitions.batch(self._random, self._client, count, **header)
        if not self.produce(data, **fields).error_code:
            self.sent.append(data)
            self.epoch, self.sequence = epoch, (sequence + count) % SEQUENCES

    def produce(self, data: bytearray, **fields: Any) -> Any:
        # With a connection of its own, it does not count as sent behind a refused batch.
        acks = self._random.choice([-1, -1, 1])
        return partitions.produce(self._client.another(), self._topic, 0, data, acks=acks, **fields)


def duplicates(random: Random, client: Client) -> None:
    """The last five batches of each producer are recognized, also when they are deleted."""
    times = random.choice(["CreateTime", "CreateTime", "LogAppendTime"])
    topic = client.topic(configs={"message.timestamp.type": times})
    producers = [Producer(random, client, topic) for _ in range(2)]
    for _ in range(random.randint(4, 16)):
        each = random.choice([producers[0], *producers])
        each.send()
        if random.random() < 0.5:
            each.produce(random.choice(each.sent))
    partitions.describe_producers(client, topic)
    partitions.read_all(client, topic)


def gaps_and_epochs(random: Random, client: Client) -> None:
    topic = client.topic()
    each = Producer(random, client, topic)
    each.send()
    for _ in range(random.randint(3, 8)):
        epoch = each.epoch + random.choice([0, 0, 0, 1, 5, -1])
        sequence = random.choice([None, None, 0, each.sequence + 1, each.sequence - 1, -1])
        is_negative = epoch < 0 or sequence == -1
        each.send(epoch, sequence, when="a negative epoch or sequence" if is_negative else "")
    partitions.describe_producers(client, topic)
    partitions.read_all(client, topic)


def first_batch(random: Random, client: Client) -> None:
    """A producer that the partition does not know; sequence numbers wrap around."""
    topic = client.topic()
    partitions.fill(random, client, topic)
    each = Producer(random, client, topic)
    each.send(random.choice([0, 3, 32767]), random.choice([0, 7, SEQUENCES - 2]))
    for _ in range(3):
        each.send()
    partitions.describe_producers(client, topic)


def after_deletion(random: Random, client: Client) -> None:
    """The producer's records were deleted."""
    topic = client.topic()
    each = Producer(random, client, topic)
    for _ in range(3):
        each.send()
    partitions.delete_records(client, topic, {0: random.choice([-1, 1])})
    partitions.describe_producers(client, topic)
    each.produce(random.choice(each.sent))
    each.send(sequence=random.choice([None, 0, 50]))


def behind_refused(random: Random, client: Client) -> None:
    """The batch that was in flight behind a refused one."""
    topic = client.topic(configs={"max.message.bytes": 500})
    partitions.produce(client, topic, 0, partitions.batch(random, client, 1))
    header = {"producer_id": Producer(random, client, topic).id, "producer_epoch": 0}
    large = partitions.batch(random, client, 100, base_sequence=0, **header)
    partitions.produce(client, topic, 0, large)
    following = partitions.batch(random, client, 1, base_sequence=100, **header)
    when = "a new producer's batch directly follows a refused one"
    partitions.produce(client, topic, 0, following, when=when)


def in_flight(random: Random, client: Client) -> None:
    """Five requests at once, and the same again."""
    topic = client.topic()
    header = {"producer_id": Producer(random, client, topic).id, "producer_epoch": 0}
    batches = [partitions.batch(random, client, 2, base_sequence=2 * n, **header) for n in range(5)]
    for _ in range(2):
        requests = [partitions.produce_request({(topic, 0): each}) for each in batches]
        for response in [client.start(ApiKey.PRODUCE, **each) for each in requests]:
            response()
    partitions.read_all(client, topic)


def new_ids(random: Random, client: Client) -> None:
    """The old id of a producer without transactions does not matter."""
    old = client.call(ApiKey.INIT_PRODUCER_ID, transactional_id=None).producer_id
    for _ in range(3):
        client.call(
            ApiKey.INIT_PRODUCER_ID,
            transactional_id=None,
            transaction_timeout=random.choice([-1, 0, 2**31 - 1]),
            producer_id=random.choice([-1, old]),
            producer_epoch=random.choice([-1, 0, 9]),
        )


FAMILY = Family(
    "idempotence",
    [
        *(duplicates, gaps_and_epochs) * 2,
        *(first_batch, after_deletion, behind_refused, in_flight, new_ids),
    ],
    [ApiKey.INIT_PRODUCER_ID, ApiKey.PRODUCE],
    seeds=180,
)
