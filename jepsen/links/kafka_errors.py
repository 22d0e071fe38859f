"""Puts an injected error into a Kafka response, at the place where a broker would report it.

Clients only look there: most ignore a partition's error at the top level of a Fetch response.
Responses are built by the broker's code, which is imported only when an error is planned: that
takes as long as the start of a broker.
"""

from collections.abc import Callable
from copy import copy
from functools import partial
from typing import Any, Final, NamedTuple

from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import ApiKey

TopicKey = str | bytes
"""A topic's name, or its id in the versions of an API that have no names."""
ErrorOf = Callable[[TopicKey], ErrorCode | None]
"""Returns the error to inject for a topic, or None if the broker is to serve it."""


class TopicFields(NamedTuple):
    """The names of the fields that list an API's topics."""

    request: str = "topics"
    response: str = "topics"


WITH_TOPICS: Final[dict[int, TopicFields]] = {
    ApiKey.PRODUCE: TopicFields("topic_data", "responses"),
    ApiKey.FETCH: TopicFields(response="responses"),
    ApiKey.LIST_OFFSETS: TopicFields(),
    ApiKey.METADATA: TopicFields(),
    ApiKey.OFFSET_COMMIT: TopicFields(),
    ApiKey.OFFSET_FETCH: TopicFields(),
    ApiKey.TXN_OFFSET_COMMIT: TopicFields(),
    ApiKey.OFFSET_FOR_LEADER_EPOCH: TopicFields(),
    ApiKey.CREATE_TOPICS: TopicFields(),
    ApiKey.CREATE_PARTITIONS: TopicFields(response="results"),
    ApiKey.DELETE_RECORDS: TopicFields(),
}
"""The APIs in which one topic can fail while the others are served."""
_OFFSET_FETCH_PARTITION_ERRORS: Final = (
    ErrorCode.UNSTABLE_OFFSET_COMMIT,
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.UNKNOWN_TOPIC_ID,
)
SHARE_APIS: Final = (ApiKey.SHARE_FETCH, ApiKey.SHARE_ACKNOWLEDGE)
_SHARE_PARTITION_ERRORS: Final = (
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.UNKNOWN_TOPIC_ID,
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.FENCED_LEADER_EPOCH,
    ErrorCode.KAFKA_STORAGE_ERROR,
    ErrorCode.CORRUPT_MESSAGE,
    ErrorCode.INVALID_RECORD_STATE,
    ErrorCode.COORDINATOR_NOT_AVAILABLE,
    ErrorCode.REQUEST_TIMED_OUT,
    ErrorCode.UNKNOWN_SERVER_ERROR,
)


class TopicRefusal(NamedTuple):
    """How to answer a request of which some topics fail."""

    forwarded: Any
    """The request that the broker gets instead, or None if nothing is left for it."""
    add_errors: Callable[[Any], None]
    """Changes the broker's response, or an empty one, into the response for the client."""


def topic_key(entry: Any) -> TopicKey:
    """Return the name or the id of a topic in a request or a response."""
    name = getattr(entry, "name", "") or getattr(entry, "topic", "")
    return name or bytes(getattr(entry, "topic_id", b""))


def topics_of(header: wire.RequestHeader, request: Any) -> list[TopicKey] | None:
    """Return the topics of a request of `WITH_TOPICS`, or None if it asks for all."""
    if header.api_key == ApiKey.METADATA and header.api_version == 0 and not request.topics:
        return None
    field = WITH_TOPICS[header.api_key].request
    lists = [getattr(each, field) for each in getattr(request, "groups", ()) or [request]]
    return None if None in lists else [topic_key(topic) for each in lists for topic in each]


def is_topic_error(key: int, error: ErrorCode) -> bool:
    """Return whether a broker reports this error for topics or partitions, and not for the whole
    request."""
    from partitions.broker.api.data import fetch_sessions

    if key == ApiKey.FETCH:
        return error not in fetch_sessions.ERRORS
    if key == ApiKey.METADATA:
        return error != ErrorCode.REBOOTSTRAP_REQUIRED
    if key == ApiKey.OFFSET_FETCH:
        return error in _OFFSET_FETCH_PARTITION_ERRORS
    if key in SHARE_APIS:
        return error in _SHARE_PARTITION_ERRORS
    return key in WITH_TOPICS


def refuse_request(header: wire.RequestHeader, request: Any, error: ErrorCode) -> Any:
    """Build the response of a broker that refuses the whole request. Return None if it would close
    the connection instead."""
    from partitions.broker.api import BY_KEY, CloseConnection, RequestContext
    from partitions.broker.security import ANONYMOUS

    asked = header.client_id, header.api_key, header.api_version
    context = RequestContext(ANONYMOUS, "", "", *asked, 0, 0, 0, lambda key, error: None)
    try:
        return BY_KEY[header.api_key].refuse(
            context, request, KafkaError(error, "injected by a test")
        )
    except CloseConnection:
        return None


def refuse_topics(header: wire.RequestHeader, request: Any, error_of: ErrorOf) -> TopicRefusal:
    """Split a request of `WITH_TOPICS`, so that the broker changes nothing in the failed topics."""
    if header.api_key == ApiKey.OFFSET_FETCH:
        return TopicRefusal(request, partial(_fail_offsets, error_of))
    if topics_of(header, request) is None:
        return TopicRefusal(request, partial(_fail_metadata, error_of))
    fields = WITH_TOPICS[header.api_key]
    topics = getattr(request, fields.request)

    def with_only(entries: list[Any]) -> Any:
        part = copy(request)
        setattr(part, fields.request, entries)
        return part

    def add_errors(response: Any) -> None:
        results = getattr(response, fields.response)
        results = [each for each in results if error_of(topic_key(each)) is None]
        for topic in topics:
            if (error := error_of(topic_key(topic))) is not None:
                refused = refuse_request(header, with_only([topic]), error)
                results += getattr(refused, fields.response)
        setattr(response, fields.response, results)

    served = [each for each in topics if error_of(topic_key(each)) is None]
    # Clients discard a Metadata response that lists no brokers.
    needs_broker = served or header.api_key == ApiKey.METADATA
    return TopicRefusal(with_only(served) if needs_broker else None, add_errors)


def _fail_metadata(error_of: ErrorOf, response: Any) -> None:
    for topic in response.topics:
        if (error := error_of(topic_key(topic))) is not None:
            topic.error_code = error.value
            topic.partitions = ()


def _fail_offsets(error_of: ErrorOf, response: Any) -> None:
    for group in response.groups or [response]:
        for topic in group.topics:
            if (error := error_of(topic_key(topic))) is not None:
                for partition in topic.partitions:
                    partition.error_code = error.value
                    partition.committed_offset = -1


class FetchedPartitions:
    """Follows a connection's fetch session (KIP-227), whose requests omit unchanged partitions."""

    def __init__(self) -> None:
        self._topics: dict[tuple[str, bytes], dict[int, wire.fetch.FetchPartition]] = {}

    def full_request(self, request: wire.fetch.FetchRequest) -> wire.fetch.FetchRequest:
        """Apply the connection's next Fetch, and return the one to refuse in its place.

        That names all partitions, and closes the session, whose state at the broker would no longer
        be the client's. It does not wait for records, because a broker reports an error at once.
        """
        if request.session_epoch <= 0:
            self._topics.clear()
        for topic in request.topics:
            partitions = self._topics.setdefault((topic.topic, topic.topic_id), {})
            partitions.update((each.partition, each) for each in topic.partitions)
        for forgotten in request.forgotten_topics_data:
            for index in forgotten.partitions:
                self._topics.get((forgotten.topic, forgotten.topic_id), {}).pop(index, None)
        self._topics = {key: each for key, each in self._topics.items() if each}
        full = copy(request)
        full.topics = [
            wire.fetch.FetchTopic(topic=name, topic_id=topic_id, partitions=list(each.values()))
            for (name, topic_id), each in self._topics.items()
        ]
        full.forgotten_topics_data = ()
        full.session_epoch = -1
        full.max_wait = 0
        return full
