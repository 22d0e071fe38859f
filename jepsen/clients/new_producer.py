"""New idempotent producers that have several batches in flight when their leader is replaced.

librdkafka waits for the former leader's responses before it sends anything to a new one, so its
batches never overtake each other. Java's producer does not wait, and these follow it:

1. Its first two batches go to a leader that has stopped responding.
2. When another broker leads, the later batches go there, although the first are still outstanding.
3. It retries whatever has no acknowledgement, in order.
4. If the oldest batch is refused as out of order, it is sent again under a new epoch (KIP-360).
   librdkafka would give it up.

A broker that has accepted the batches of step 2 ends up with the first records behind them.

Each producer also retries its last batch after the acknowledgement, as if that had been lost. A
broker that stores this retry, or refuses it as out of order, ends up with a duplicate.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from jepsen.clients.client import Unknown
from jepsen.clients.protocol import name_of
from partitions.clients.kafka import (
    ANY,
    NO_RETRY,
    Address,
    Client,
    ClientError,
    FailureStage,
    Network,
    records,
)
from partitions.clients.kafka.routing import LeaderDestination, TopicPartition
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch

AT_FORMER_LEADER: Final = 2
"""The number of batches that are outstanding when the leader changes."""
LINGER_S: Final = 0.1
"""The wait before the first batch. A fault only meets a new producer if it begins during it."""
SUCCESSOR_S: Final = 2.5
"""The longest wait for another leader, after the first batch got no response."""
BACKOFF_S: Final = 0.05
PAUSE_S: Final = 0.2
"""The least time between two new producers of a client, since brokers remember each for long."""
PAUSE_AFTER_FAILURE_S: Final = 5.0
"""The same after a producer could not begin, so that the client's other work goes on."""
TIMEOUT_S: Final = 1.0
"""The time after which a request counts as unanswered."""
_INIT_VERSIONS: Final = range(5)


class NewProducers:
    """Sends some of a test client's records, each time as a new producer."""

    def __init__(self, network: Network, brokers: Sequence[Address]) -> None:
        self._client = Client(network, brokers, timeout_s=TIMEOUT_S, retry=NO_RETRY)
        self._due_s = 0.0

    async def send(
        self, topic: str, partition: int, values: Sequence[int], timeout_s: float
    ) -> list[int] | None:
        """Return the records' offsets, or raise Unknown.

        Return None, without sending a record, if they are too few to overtake each other, if no new
        producer is due, or if it cannot begin.
        """
        network = self._client.network
        if len(values) <= AT_FORMER_LEADER or network.now_s() < self._due_s:
            return None
        producer = _Producer(self._client, TopicPartition(topic, partition), values)
        try:
            await producer.begin()
        except ClientError:
            self._due_s = network.now_s() + PAUSE_AFTER_FAILURE_S
            return None
        await producer.send(timeout_s)
        self._due_s = network.now_s() + PAUSE_S
        if len(producer.offsets) < len(values):
            raise Unknown(producer.reason)
        return [producer.offsets[position] for position in range(len(values))]

    def close(self) -> None:
        self._client.close()


class _Producer:
    """Sends a few records to one partition, each in a batch of its own, and is then discarded."""

    def __init__(self, client: Client, partition: TopicPartition, values: Sequence[int]) -> None:
        self._client = client
        self._partition = partition
        self._leader = LeaderDestination(*partition)
        self._values = values
        self._producer_id = -1
        self._epoch = -1
        self._first_of_epoch = 0
        """The position in `values` of the record that has sequence number 0."""
        self.offsets: dict[int, int] = {}
        """The offsets of the acknowledged records, by their position in `values`."""
        self.reason = "no answer"
        """The last error of a batch, as the history names it."""

    async def begin(self) -> None:
        """Get a producer id, and find the leader. Raise ClientError; no record is sent yet."""
        request = wire.init_producer_id.InitProducerIdRequest(
            transactional_id=None, transaction_timeout=60_000
        )
        response = await self._client.request(ANY, request, version=_INIT_VERSIONS)
        self._producer_id = response.producer_id
        self._epoch = response.producer_epoch
        await self._client.connect(self._leader)

    async def send(self, timeout_s: float) -> None:
        """Send the records. Those that are not in `offsets` afterwards have an unknown outcome."""
        network = self._client.network
        deadline_s = network.now_s() + timeout_s
        former = self._client.routes.known[self._leader].node
        await network.sleep(LINGER_S)
        # The second batch could only wait behind the first one, so it need not really be sent.
        error = await self._produce(0)
        is_outstanding = error is not None and error.failure is FailureStage.NO_RESPONSE
        if is_outstanding and await self._has_successor(former):
            await self._overtake()
        await self._send_in_order(deadline_s)
        if len(self.offsets) == len(self._values):
            await self._send_until_acknowledged(len(self._values) - 1, deadline_s)

    async def _has_successor(self, former: int) -> bool:
        """Ask the brokers in turn until one names another leader, for at most SUCCESSOR_S."""
        network = self._client.network
        deadline_s = network.now_s() + SUCCESSOR_S
        while network.now_s() < deadline_s:
            self._client.forget(self._leader)
            self._client.routes.rotate()
            with suppress(ClientError):
                if (await self._client.look_up(self._leader)).node != former:
                    return True
            await network.sleep(BACKOFF_S)
        return False

    async def _overtake(self) -> None:
        for position in range(AT_FORMER_LEADER, len(self._values)):
            if await self._produce(position) is not None:
                return

    async def _send_in_order(self, deadline_s: float) -> None:
        for position in range(len(self._values)):
            if position not in self.offsets:
                await self._send_until_acknowledged(position, deadline_s)
            if position not in self.offsets:
                return

    async def _send_until_acknowledged(self, position: int, deadline_s: float) -> None:
        """Send one batch. Give up at the deadline, or after an error that no retry can cure."""
        network = self._client.network
        while network.now_s() < deadline_s and (error := await self._produce(position)):
            if error.code is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER:
                self._epoch += 1
                self._first_of_epoch = position
            elif not error.retriable:
                return
            self._client.routes.rotate()
            await network.sleep(BACKOFF_S)

    async def _produce(self, position: int) -> ClientError | None:
        """Send one batch once, and return its error."""
        batch = build_batch(
            [Record(value=b"%d" % self._values[position])],
            base_timestamp=self._client.network.wall_ms(),
            producer_id=self._producer_id,
            producer_epoch=self._epoch,
            base_sequence=position - self._first_of_epoch,
        )
        try:
            offset = await records.produce(self._client, self._partition, bytes(batch))
        except ClientError as error:
            self.reason = name_of(error)
            return error
        self.offsets[position] = offset
        return None
