"""A relay that parses Kafka's protocol, in order to fail or delay requests and to lose responses.

`RequestFaults` holds the planned faults, for any connection. So a client can receive every error
without a broker that really has the problem. Errors are built by the broker's code, which is
imported only when one is planned: that takes as long as the start of a broker.
"""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from threading import Lock
from typing import TYPE_CHECKING, Final, NamedTuple

from jepsen.links.relay import CLOSED, PassThrough, RelayedChunk
from partitions import wire
from partitions.errors import ErrorCode, KafkaError
from partitions.records import HEADER_BYTES, BatchHeader, parse_header
from partitions.wire import ApiKey

if TYPE_CHECKING:
    from partitions.api.data.refused_batches import Origin, RefusedBatches

REQUEST_BYTES_MAX: Final = 100 * 1024 * 1024
"""Kafka's default for `socket.request.max.bytes`."""
UNREAD: Final = -1
"""The API key under which encrypted data is counted."""
AGAIN: Final = ErrorCode.NOT_ENOUGH_REPLICAS
"""The test proxy answers a Produce request with this retriable error if it has failed the
producer's preceding batch, so that the client sends both again in order."""


@dataclass(slots=True)
class _RequestFault:
    error: ErrorCode | None
    """The error to answer with. With None, the broker executes the request, and the response is
    lost."""
    times: float
    was_met: bool = False


class RequestFaults:
    """The planned faults for Kafka requests, shared by all connections. The methods are
    thread-safe."""

    def __init__(self) -> None:
        self.seen = Counter[int]()
        """Number of requests by API key."""
        self._faults: defaultdict[int, deque[_RequestFault]] = defaultdict(deque)
        self._delays_s: dict[int, float] = {}
        self._lock = Lock()

    def fail_next(self, key: ApiKey, error: ErrorCode, times: float = 1) -> None:
        """Answer the next requests with this error, without forwarding them to the broker.

        Raises ValueError for an API without an implementation here.
        """
        from partitions.api import BY_KEY

        if key not in BY_KEY:
            raise ValueError(
                f"{key.name} cannot fail on demand: the relay cannot build error responses for "
                "this API"
            )
        with self._lock:
            self._faults[key].append(_RequestFault(error, times))

    def lose_next(self, key: ApiKey, times: float = 1) -> None:
        """Let the broker execute the next `times` requests of the API `key`, but drop each response
        and close the client's connection."""
        with self._lock:
            self._faults[key].append(_RequestFault(None, times))

    def delay(self, keys: Iterable[ApiKey], seconds: float) -> None:
        """Delay each request of the APIs `keys` by `seconds` on its way to the broker. That also
        holds up later requests of the same connection."""
        with self._lock:
            self._delays_s |= dict.fromkeys(keys, seconds)

    def heal(self) -> None:
        with self._lock:
            self._faults.clear()
            self._delays_s.clear()

    def count(self) -> int:
        """Return how many requests have been seen."""
        with self._lock:
            return self.seen.total()

    def unmet(self) -> list[str]:
        """List the APIs that have a planned fault which no request has triggered yet."""
        with self._lock:
            waiting = self._faults.items()
            return [ApiKey(key).name for key, left in waiting if left and not left[-1].was_met]

    def next_fault(self, key: int) -> tuple[_RequestFault | None, float]:
        """Count a request, and return the fault to apply to it, if any, and its delay in
        seconds."""
        with self._lock:
            self.seen[key] += 1
            delay_s, waiting = self._delays_s.get(key, 0.0), self._faults[key]
            if not waiting:
                return None, delay_s
            waiting[0].times -= 1
            waiting[0].was_met = True
            return waiting.popleft() if waiting[0].times <= 0 else waiting[0], delay_s


class _Open(NamedTuple):
    """A request that the client has not got a response to yet."""

    answer: bytes | None = None
    """The error response that the relay has made up for this request, if any. It is sent only after
    the responses to all earlier requests of the connection."""
    is_lost: bool = False


class EncryptedRelay(PassThrough):
    """Counts each piece of a client's data as a request, for connections that cannot be read."""

    def __init__(self, request_faults: RequestFaults) -> None:
        self._request_faults = request_faults

    def from_client(self, data: bytes) -> Iterable[RelayedChunk]:
        self._request_faults.next_fault(UNREAD)
        return super().from_client(data)


class KafkaRelay:
    """Inspects the Kafka traffic of one proxied connection, and injects the faults that a test has
    planned: error responses, lost responses and delays."""

    def __init__(self, request_faults: RequestFaults) -> None:
        self._request_faults = request_faults
        self._requests = wire.Frames(REQUEST_BYTES_MAX)
        self._answers = wire.Frames(REQUEST_BYTES_MAX)
        self._open: deque[_Open] = deque()
        self._refused: RefusedBatches | None = None

    def from_client(self, data: bytes) -> Iterator[RelayedChunk]:
        try:
            for frame in self._requests.cut(data):
                for chunk in self._ask(frame):
                    yield chunk
                    if chunk is CLOSED:
                        return
        except wire.MalformedFrame:
            yield CLOSED

    def from_server(self, data: bytes) -> Iterator[RelayedChunk]:
        try:
            for frame in self._answers.cut(data):
                if not self._open or self._open.popleft().is_lost:
                    yield CLOSED
                    return
                yield RelayedChunk(_sized(frame), to_client=True)
                yield from self._answer()
        except wire.MalformedFrame:
            yield CLOSED

    def _answer(self) -> Iterator[RelayedChunk]:
        """Yield the error responses that this proxy has made up in place of the broker, and that
        can be sent now. Each has to wait until all earlier requests of the connection are
        answered."""
        while self._open and (answer := self._open[0].answer) is not None:
            self._open.popleft()
            yield RelayedChunk(answer, to_client=True)

    def _ask(self, frame: bytes) -> Iterator[RelayedChunk]:
        key, version, _ = wire.peek_header(frame)
        fault, after_s = self._request_faults.next_fault(key)
        error = None if fault is None else fault.error
        is_answered = True
        if key == ApiKey.PRODUCE and wire.supports(key, version):
            _, body = wire.decode_request(frame)
            assert isinstance(body, wire.produce.ProduceRequest)
            is_answered = body.acks != 0
            if error is None and self._follows_refused(body):
                error = AGAIN
        if error is not None:
            if (answer := self._refuse(frame, error)) is None:
                yield CLOSED
                return
            self._open.append(_Open(answer))
            yield from self._answer()
            return
        if is_answered:
            self._open.append(_Open(is_lost=fault is not None))
        yield RelayedChunk(_sized(frame), to_client=False, after_s=after_s)

    def _follows_refused(self, body: wire.produce.ProduceRequest) -> bool:
        """Return whether the relay refused this producer's preceding batch, and it has not been
        resent.

        A partition that has no state for the producer would accept the later batch. Then it could
        not accept the earlier one any more, and the client might consider that one written.
        """
        return self._refused is not None and any(
            batch.base_sequence > 0 and self._refused.error_after(origin, batch)
            for origin, batch in _batches(body)
        )

    def _refuse(self, frame: bytes, error: ErrorCode) -> bytes | None:
        """Build a response in which every part of the request has this error. Return None if a
        broker would close the connection instead."""
        from partitions.api import BY_KEY, CloseConnection, RequestContext
        from partitions.api.data.refused_batches import RefusedBatches
        from partitions.security import ANONYMOUS

        if self._refused is None:
            self._refused = RefusedBatches()
        header, body = wire.decode_request(frame)
        if isinstance(body, wire.produce.ProduceRequest):
            for origin, batch in _batches(body):
                self._refused.note(origin, batch, error)
        asked = header.client_id, header.api_key, header.api_version
        context = RequestContext(ANONYMOUS, "", "", *asked, 0, 0, 0, lambda key, error: None)
        try:
            answer = BY_KEY[header.api_key].refuse(
                context, body, KafkaError(error, "injected by a test")
            )
        except CloseConnection:
            return None
        return b"".join(
            wire.encode_response(header.api_key, header.api_version, header.correlation_id, answer)
        )


def _batches(body: wire.produce.ProduceRequest) -> Iterator[tuple[Origin, BatchHeader]]:
    """Yield each partition of a Produce request, with the header of its first batch."""
    for topic in body.topic_data:
        for part in topic.partition_data:
            if part.records and len(part.records) >= HEADER_BYTES:
                yield (
                    (0, topic.name or topic.topic_id.hex(), part.index),
                    parse_header(part.records),
                )


def _sized(frame: bytes) -> bytes:
    return len(frame).to_bytes(4, "big") + frame
