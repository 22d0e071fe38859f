"""Requests of the benchmarks: through the client, or as raw frames where it would be the slower
part."""

import socket
from collections.abc import Iterable, Sequence
from contextlib import closing

from partitions.clients.kafka import (
    NO_RETRY,
    Address,
    Client,
    CoordinatorDestination,
    RetryPolicy,
    TopicPartition,
    offsets,
)
from partitions.clients.kafka.routing import RoutedBroker
from partitions.clients.kafka.sockets import Sockets, run
from partitions.protocol import wire
from raftlog.addresses import split

TIMEOUT_S = 60.0
READ_BYTES = 1 << 18
COMMIT_VERSION, FETCH_VERSION, METADATA_VERSION = 8, 7, 9


def address(text: str) -> Address:
    """`host:port`, the first one of several."""
    return Address(*split(text.partition(",")[0]))


def client_of(to: Address, timeout_s: float = TIMEOUT_S, retry: RetryPolicy = NO_RETRY) -> Client:
    """A new client that starts at one broker."""
    versions = {wire.ApiKey.METADATA: METADATA_VERSION}
    return Client(Sockets("bench"), [to], timeout_s=timeout_s, retry=retry, versions=versions)


def ask[R: wire.Response](to: Address, request: wire.Request[R], version: int) -> R:
    """One request over a new connection. Raises ClientError, also for a code in the response."""
    with closing(client_of(to)) as client:
        return run(client.request(to, request, version=version))


def metadata(to: Address, topics: Sequence[str] | None = None) -> wire.metadata.MetadataResponse:
    """Return one broker's metadata for `topics`, or for all topics."""
    with closing(client_of(to)) as client:
        return run(client.metadata(topics, to))


def coordinator(to: Address, group: str) -> RoutedBroker:
    """As the broker at `to` says, once it knows."""
    with closing(client_of(to, retry=RetryPolicy(TIMEOUT_S, backoff_s=0.05))) as client:
        return run(client.retrying(lambda: client.look_up(CoordinatorDestination(group))))


class Connection:
    """Raw frames to one broker; several requests may be under way."""

    def __init__(self, to: Address) -> None:
        self._socket = socket.create_connection(to, TIMEOUT_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._frames = wire.Frames()

    def send(self, data: bytes) -> None:
        """Whole frames, as `frame` makes them."""
        self._socket.sendall(data)

    def receive(self) -> list[bytes]:
        """The responses that are there, without size prefixes; waits for the first."""
        frames: list[bytes] = []
        while not frames:
            data = self._socket.recv(READ_BYTES)
            if not data:
                raise ConnectionError("the broker closed the connection")
            frames = self._frames.cut(data)
        return frames

    def fileno(self) -> int:
        """For select."""
        return self._socket.fileno()

    def close(self) -> None:
        """At once."""
        self._socket.close()


def frame(request: wire.Request[wire.Response], version: int) -> bytes:
    """A request that may be sent again and again."""
    return wire.WireClient("bench").ask(request.API_KEY, version, request)


def commit(group: str, topic: str, partitions: Iterable[int], offset: int) -> bytes:
    """The frame of an OffsetCommit from outside the group."""
    wanted = {TopicPartition(topic, number): offset for number in partitions}
    return frame(offsets.commit_request(group, wanted), COMMIT_VERSION)


def commit_errors(answer: bytes) -> set[int]:
    """The error codes in the answer to a commit."""
    _, body = wire.decode_response(wire.offset_commit.OffsetCommitResponse, COMMIT_VERSION, answer)
    return {part.error_code for topic in body.topics for part in topic.partitions}


def fetch(group: str, topic: str, partition: int) -> bytes:
    """The frame of an OffsetFetch."""
    wanted = wire.offset_fetch.OffsetFetchRequestTopic(name=topic, partition_indexes=[partition])
    request = wire.offset_fetch.OffsetFetchRequest(group_id=group, topics=[wanted])
    return frame(request, FETCH_VERSION)


def fetched(answer: bytes) -> tuple[int, int]:
    """(error code, committed offset or -1) of its answer."""
    _, body = wire.decode_response(wire.offset_fetch.OffsetFetchResponse, FETCH_VERSION, answer)
    found = [part.committed_offset for topic in body.topics for part in topic.partitions]
    return body.error_code, found[0] if found else -1
