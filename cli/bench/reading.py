"""The benchmark's consumer reads only the headers of batches, so records cost it almost nothing.

Each leader has its own thread and client, with one fetch in flight that waits for no other.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from typing import Final

from partitions.clients.kafka import Address, Client, ClientError, LeaderDestination, TopicPartition
from partitions.clients.kafka.sockets import THREADS_MAX
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import HEADER_BYTES, BatchHeader, parse_header
from partitions.protocol.records.header import MAGIC_AT, check_magic

WAIT_MS: Final = 100
RESPONSE_BYTES: Final = 16 * 2**20
_VERSIONS: Final = range(4, 13)
"""The versions of Fetch that identify a topic by name rather than by id."""

Batches = list[tuple[BatchHeader, memoryview]]


def whole_batches(records: memoryview) -> Iterator[tuple[BatchHeader, memoryview]]:
    """Yield the complete batches of a Fetch response, whose last batch Kafka may have truncated.

    Raises KafkaError for old message formats.
    """
    while len(records) >= HEADER_BYTES:
        check_magic(records[MAGIC_AT])
        header = parse_header(records)
        if not HEADER_BYTES <= header.size <= len(records):
            return
        yield header, records[: header.size]
        records = records[header.size :]


class BenchReader:
    """Fetches the partitions of one topic from given offsets on, in one thread per leader."""

    def __init__(
        self, client: Client, topic: str, offsets: Mapping[int, int], fetch_bytes: int
    ) -> None:
        """Prepare to fetch `topic`, starting at the offset that `offsets` gives for each partition.

        The reader creates its own clients, with the network, bootstrap addresses and timeout of
        `client`. `fetch_bytes` is the most that one Fetch returns for a partition.
        """
        self._topic, self._fetch_bytes = topic, fetch_bytes
        self._offsets = dict(offsets)
        self._clients = [
            Client(client.network, client.routes.bootstrap, timeout_s=client.timeout_s)
            for _ in range(THREADS_MAX)
        ]
        self._assignments: list[list[int]] = []
        self._leaders: dict[int, Address | None] = {}
        self._have_moved = False
        self.stopped = False
        """Setting this to true makes `read` return."""

    def close(self) -> None:
        """Stop reading and close all connections. The reader cannot be used again."""
        self.stopped = True
        for client in self._clients:
            client.close()

    async def connect(self) -> None:
        """Look up the leaders of the topic's partitions, assign each leader to a fetcher thread,
        and open the connections."""
        first = self._clients[0]
        await first.metadata([self._topic])
        self._leaders = {number: self._leader(first, number) for number in self._offsets}
        places = {at: n % THREADS_MAX for n, at in enumerate(dict.fromkeys(self._leaders.values()))}
        self._assignments = [[] for _ in range(min(len(places), THREADS_MAX))]
        for number, leader in self._leaders.items():
            self._assignments[places[leader]].append(number)
        for client, assigned in zip(self._clients, self._assignments, strict=False):
            client.routes.known = dict(first.routes.known)
            with suppress(ClientError):  # a fetch tries again
                await client.version(LeaderDestination(self._topic, assigned[0]), wire.ApiKey.FETCH)
        self._have_moved = False

    def _leader(self, client: Client, number: int) -> Address | None:
        broker = client.routes.known.get(LeaderDestination(self._topic, number))
        return None if broker is None else broker.address

    async def read(self, ends: Mapping[int, int], take: Callable[[Batches], object]) -> None:
        """Fetch each partition up to its offset in `ends`, and pass the data batches to `take`.

        Several threads call `take` at once, and it must not keep the batches. Retriable errors are
        retried forever, so the caller has to watch the progress.
        """
        network = self._clients[0].network
        while not self.stopped and any(self._offsets[n] < end for n, end in ends.items()):
            if self._have_moved or not self._assignments:
                await self.connect()
            assignments = zip(self._clients, self._assignments, strict=False)
            await network.gather(
                [self._follow(client, assigned, ends, take) for client, assigned in assignments]
            )

    async def _follow(
        self,
        client: Client,
        assigned: list[int],
        ends: Mapping[int, int],
        take: Callable[[Batches], object],
    ) -> None:
        async def fetch(
            leader: Address, places: list[TopicPartition]
        ) -> dict[TopicPartition, ClientError | None]:
            self._have_moved |= any(self._leaders[each.partition] != leader for each in places)
            response = await client.send(leader, self._request(places), version=_VERSIONS)
            return dict.fromkeys(places) | self._taken(response, leader, ends, take)

        try:
            while not (self.stopped or self._have_moved):
                turned = assigned[1:] + assigned[:1]  # a full response leaves out the last ones
                assigned = [number for number in turned if self._offsets[number] < ends[number]]
                if not assigned:
                    return
                places = [TopicPartition(self._topic, number) for number in assigned]
                for error in (await client.per_leader(places, fetch)).values():
                    if error is not None and error.code not in client.retry.codes:
                        raise error
        except BaseException:
            self.stopped = True  # the other threads too
            raise

    def _request(self, places: list[TopicPartition]) -> wire.fetch.FetchRequest:
        parts = [
            wire.fetch.FetchPartition(
                partition=number,
                fetch_offset=self._offsets[number],
                partition_max_bytes=self._fetch_bytes,
            )
            for _, number in places
        ]
        return wire.fetch.FetchRequest(
            max_wait=WAIT_MS,
            min_bytes=1,
            max_bytes=RESPONSE_BYTES,
            topics=[wire.fetch.FetchTopic(topic=self._topic, partitions=parts)],
        )

    def _taken(
        self,
        response: wire.fetch.FetchResponse,
        leader: Address,
        ends: Mapping[int, int],
        take: Callable[[Batches], object],
    ) -> dict[TopicPartition, ClientError | None]:
        """Pass a response's batches to `take`, advance the offsets, and return partitions'
        errors."""
        if response.error_code:
            raise ClientError.of(response.error_code, address=leader)
        errors: dict[TopicPartition, ClientError | None] = {}
        found: Batches = []
        for part in (part for topic in response.responses for part in topic.partitions):
            number = part.partition_index
            if part.error_code != ErrorCode.NONE:
                error = ClientError.of(part.error_code, address=leader, api=response.API_KEY)
                errors[TopicPartition(self._topic, number)] = error
                continue
            for header, batch in whole_batches(memoryview(part.records or b"")):
                if header.base_offset >= ends[number]:
                    break  # it is left for the next `read`
                if not header.control:
                    found.append((header, batch))
                self._offsets[number] = header.next_offset
        if found:
            take(found)
        return errors
