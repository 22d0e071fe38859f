"""A relay that parses Kafka's protocol, in order to fail or delay requests and to lose responses.

`RequestFaults` holds the planned faults, for any connection. So a client can receive every error
without a broker that really has the problem.
"""

from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from threading import Lock
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from jepsen.links.kafka_errors import (
    SHARE_APIS,
    WITH_TOPICS,
    ErrorOf,
    FetchedPartitions,
    TopicKey,
    TopicRefusal,
    is_topic_error,
    refuse_request,
    refuse_topics,
    topic_key,
    topics_of,
)
from jepsen.links.relay import CLOSED, PassThrough, RelayedChunk
from jepsen.links.share_errors import RelayedShareSession
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import HEADER_BYTES, BatchHeader, parse_header
from partitions.protocol.wire import ApiKey

if TYPE_CHECKING:
    from partitions.broker.api.data.refused_batches import Origin, RefusedBatches

REQUEST_BYTES_MAX: Final = 100 * 1024 * 1024
"""Kafka's default for `socket.request.max.bytes`."""
UNREAD: Final = -1
"""The API key under which encrypted data is counted."""
AGAIN: Final = ErrorCode.NOT_ENOUGH_REPLICAS
"""The test proxy answers a Produce request with this retriable error if it has failed the
producer's preceding batch, so that the client sends both again in order."""


@dataclass(slots=True, eq=False)
class _RequestFault:
    error: ErrorCode | None
    """The error to answer with. With None, the broker executes the request, and the response is
    lost."""
    times: float
    topic: str | None
    is_topic_error: bool = False
    was_met: bool = False


class RequestFaults:
    """The planned faults for Kafka requests, shared by all connections. The methods are
    thread-safe."""

    def __init__(self) -> None:
        self.seen = Counter[int]()
        """Number of requests by API key."""
        self._faults: defaultdict[int, deque[_RequestFault]] = defaultdict(deque)
        self._delays_s: dict[int, float] = {}
        self._topic_ids: dict[str, bytes] = {}
        self._lock = Lock()

    def fail_next(
        self, key: ApiKey, error: ErrorCode, times: float = 1, topic: str | None = None
    ) -> None:
        """Answer the next requests with this error, or only their parts for `topic`. The broker
        does not execute what is refused.

        Raises ValueError for an API without an implementation here.
        """
        from partitions.broker.api import BY_KEY

        if key not in BY_KEY:
            raise ValueError(
                f"{key.name} cannot fail on demand: the relay cannot build error responses for "
                "this API"
            )
        self._plan(key, _RequestFault(error, times, topic, is_topic_error(key, error)))

    def lose_next(self, key: ApiKey, times: float = 1, topic: str | None = None) -> None:
        """Let the broker execute the next `times` requests of the API `key`, but drop each response
        and close the client's connection. With `topic`, only requests for that topic count."""
        self._plan(key, _RequestFault(None, times, topic))

    def _plan(self, key: ApiKey, fault: _RequestFault) -> None:
        if fault.topic is not None:
            if not fault.topic or not isinstance(fault.topic, str):
                raise ValueError(f"topic={fault.topic!r} is not the name of a topic")
            if key not in WITH_TOPICS:
                apis = ", ".join(ApiKey(each).name for each in WITH_TOPICS)
                raise ValueError(f"`topic` does not work with {key.name}, only with {apis}")
        if fault.times > 0:
            with self._lock:
                self._faults[key].append(fault)

    def learn_topic_ids(self, response: wire.metadata.MetadataResponse) -> None:
        """Remember the ids by which clients will name these topics in later requests."""
        for topic in response.topics:
            if topic.name and any(topic.topic_id):
                self._topic_ids[topic.name] = bytes(topic.topic_id)

    def covers(self, fault: _RequestFault, topic: TopicKey) -> bool:
        return fault.topic is None or topic in (fault.topic, self._topic_ids.get(fault.topic))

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
            return [
                ApiKey(key).name for key, left in waiting if not all(each.was_met for each in left)
            ]

    def next_fault(
        self,
        key: int,
        topics: list[TopicKey] | None = None,
        *,
        has_response: bool = True,
        can_show: Callable[[ErrorCode], bool] = lambda error: True,
    ) -> tuple[_RequestFault | None, float]:
        """Count a request, and return the fault to apply to it, if any, and its delay in seconds.

        `topics` are those of the request, or None for all. A fault that the client could not notice
        in this request waits for a later one: `can_show` tells that for an error of partitions.
        """
        with self._lock:
            self.seen[key] += 1
            delay_s = self._delays_s.get(key, 0.0)
            for fault in self._faults[key]:
                if fault.is_topic_error and fault.error is not None and not can_show(fault.error):
                    continue
                if (has_response or fault.error is not None) and self._applies(fault, topics):
                    fault.times -= 1
                    fault.was_met = True
                    if fault.times <= 0:
                        self._faults[key].remove(fault)
                    return fault, delay_s
            return None, delay_s

    def _applies(self, fault: _RequestFault, topics: list[TopicKey] | None) -> bool:
        if topics is None or (fault.topic is None and not fault.is_topic_error):
            return True
        return any(self.covers(fault, topic) for topic in topics)


class _Open(NamedTuple):
    """A request that the client has not got a response to yet."""

    answer: bytes | None = None
    """The error response that the relay has made up for this request, if any. It is sent only after
    the responses to all earlier requests of the connection."""
    is_lost: bool = False
    header: wire.RequestHeader | None = None
    """The request's header, if the relay has to read the broker's response."""
    response_type: Any = None
    add_errors: Callable[[Any], None] | None = None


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
        self._fetched = FetchedPartitions()
        self._share_session = RelayedShareSession()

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
                if not self._open or (asked := self._open.popleft()).is_lost:
                    yield CLOSED
                    return
                yield RelayedChunk(self._for_client(asked, frame), to_client=True)
                yield from self._answer()
        except wire.MalformedFrame:
            yield CLOSED

    def _for_client(self, asked: _Open, frame: bytes) -> bytes:
        """Return the broker's response, with the errors that were injected into its request."""
        header = asked.header
        # Under the fault `reorder`, this may be the response to another request.
        if header is None or header.correlation_id != int.from_bytes(frame[:4], signed=True):
            return _sized(frame)
        _, response = wire.decode_response(asked.response_type, header.api_version, frame)
        if header.api_key == ApiKey.METADATA:
            self._request_faults.learn_topic_ids(response)
        if asked.add_errors is None:
            return _sized(frame)
        asked.add_errors(response)
        return _encoded(header, response)

    def _answer(self) -> Iterator[RelayedChunk]:
        """Yield the error responses that this proxy has made up in place of the broker, and that
        can be sent now. Each has to wait until all earlier requests of the connection are
        answered."""
        while self._open and (answer := self._open[0].answer) is not None:
            self._open.popleft()
            yield RelayedChunk(answer, to_client=True)

    def _ask(self, frame: bytes) -> Iterator[RelayedChunk]:
        key, version, _ = wire.peek_header(frame)
        if key in WITH_TOPICS and wire.supports(key, version):
            yield from self._ask_for_topics(frame)
            return
        if key in SHARE_APIS and wire.supports(key, version):
            header, request = wire.decode_request(frame)
            if isinstance(request, wire.share_fetch.ShareFetchRequest):
                self._share_session.update(request)
            can_show = partial(self._share_session.can_show, request)
            fault, after_s = self._request_faults.next_fault(key, can_show=can_show)
            if fault is not None and fault.error is not None and fault.is_topic_error:
                refusal = self._share_session.refuse(request, fault.error)
                yield from self._carry_out(refusal, header, request, after_s)
                return
        else:
            fault, after_s = self._request_faults.next_fault(key, [])
        if fault is not None and fault.error is not None:
            header, request = wire.decode_request(frame)
            yield from self._respond(header, refuse_request(header, request, fault.error))
        else:
            self._open.append(_Open(is_lost=fault is not None))
            yield RelayedChunk(_sized(frame), to_client=False, after_s=after_s)

    def _ask_for_topics(self, frame: bytes) -> Iterator[RelayedChunk]:
        faults = self._request_faults
        header, request = wire.decode_request(frame)
        if isinstance(request, wire.fetch.FetchRequest):
            request = self._fetched.full_request(request)
        behind_refused = self._topics_behind_refused(request)
        has_response = _expects_response(request) and not behind_refused
        topics = topics_of(header, request)
        fault, after_s = faults.next_fault(header.api_key, topics, has_response=has_response)
        error = None if fault is None else fault.error

        def error_of(topic: TopicKey) -> ErrorCode | None:
            if fault is not None and faults.covers(fault, topic):
                return error
            return AGAIN if topic in behind_refused else None

        if error is not None and not is_topic_error(header.api_key, error):
            yield from self._respond(header, refuse_request(header, request, error))
        elif error is not None or behind_refused:
            yield from self._refuse_topics(header, request, error_of, after_s)
        else:
            if has_response:
                to_read = header if header.api_key == ApiKey.METADATA else None
                self._open.append(
                    _Open(is_lost=fault is not None, header=to_read, response_type=request.RESPONSE)
                )
            yield RelayedChunk(_sized(frame), to_client=False, after_s=after_s)

    def _topics_behind_refused(self, request: object) -> set[TopicKey]:
        """Return the topics in which the relay refused this producer's preceding batch, and it has
        not been resent.

        A partition that has no state for the producer would accept the later batch. Then it could
        not accept the earlier one any more, and the client might consider that one written.
        """
        if self._refused is None:
            return set()
        return {
            topic
            for topic, origin, batch in _batches(request)
            if batch.base_sequence > 0 and self._refused.error_after(origin, batch)
        }

    def _refuse_topics(
        self, header: wire.RequestHeader, request: Any, error_of: ErrorOf, after_s: float
    ) -> Iterator[RelayedChunk]:
        """Fail some or all topics of a request, and let the broker serve the others."""
        from partitions.broker.api.data.refused_batches import RefusedBatches

        if self._refused is None:
            self._refused = RefusedBatches()
        for topic, origin, batch in _batches(request):
            if (error := error_of(topic)) is not None:
                self._refused.note(origin, batch, error)
        refusal = refuse_topics(header, request, error_of)
        yield from self._carry_out(refusal, header, request, after_s)

    def _carry_out(
        self, refusal: TopicRefusal, header: wire.RequestHeader, request: Any, after_s: float
    ) -> Iterator[RelayedChunk]:
        forwarded, add_errors = refusal
        if forwarded is not None:
            parts = wire.encode_request(
                header.api_key,
                header.api_version,
                header.correlation_id,
                header.client_id,
                forwarded,
            )
            yield RelayedChunk(b"".join(parts), to_client=False, after_s=after_s)
        if not _expects_response(request):
            yield CLOSED
        elif forwarded is not None:
            self._open.append(
                _Open(header=header, response_type=request.RESPONSE, add_errors=add_errors)
            )
        else:
            response = request.RESPONSE()
            add_errors(response)
            yield from self._respond(header, response)

    def _respond(
        self, header: wire.RequestHeader, response: wire.Response | None
    ) -> Iterator[RelayedChunk]:
        """Respond in place of the broker, or for None close the connection."""
        if response is None:
            yield CLOSED
        else:
            self._open.append(_Open(_encoded(header, response)))
            yield from self._answer()


def _expects_response(request: object) -> bool:
    return not isinstance(request, wire.produce.ProduceRequest) or request.acks != 0


def _batches(request: object) -> Iterator[tuple[TopicKey, Origin, BatchHeader]]:
    """Yield each partition of a Produce request, with the header of its first batch."""
    if isinstance(request, wire.produce.ProduceRequest):
        for topic in request.topic_data:
            for part in topic.partition_data:
                if part.records and len(part.records) >= HEADER_BYTES:
                    origin = 0, topic.name or topic.topic_id.hex(), part.index
                    yield topic_key(topic), origin, parse_header(part.records)


def _encoded(header: wire.RequestHeader, response: wire.Response) -> bytes:
    return b"".join(
        wire.encode_response(header.api_key, header.api_version, header.correlation_id, response)
    )


def _sized(frame: bytes) -> bytes:
    return len(frame).to_bytes(4, "big") + frame
