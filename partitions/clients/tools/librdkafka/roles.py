"""Adapts the settings of an application to a producer or a consumer of librdkafka.

librdkafka refuses a bad value even of a setting that its kind of client never uses, and some
combinations that Java's clients accept.
"""

from collections.abc import Mapping
from typing import Any, Final

from partitions.clients.tools.client_settings.java_clients import REQUEST_BYTES

OF_CONSUMERS: Final = frozenset(
    [
        *("group.id", "group.instance.id", "group.protocol", "group.protocol.type"),
        *("group.remote.assignor", "partition.assignment.strategy", "session.timeout.ms"),
        *("heartbeat.interval.ms", "coordinator.query.interval.ms", "max.poll.interval.ms"),
        *("max.poll.records", "enable.auto.commit", "auto.commit.enable", "auto.offset.reset"),
        *("auto.commit.interval.ms", "enable.auto.offset.store", "offset.store.method"),
        *("offset.store.path", "offset.store.sync.interval.ms", "queued.min.messages"),
        *("queued.max.messages.kbytes", "fetch.wait.max.ms", "fetch.queue.backoff.ms"),
        *("fetch.message.max.bytes", "max.partition.fetch.bytes", "fetch.max.bytes"),
        *("fetch.min.bytes", "fetch.error.backoff.ms", "isolation.level", "check.crcs"),
        *("enable.partition.eof", "share.acknowledgement.mode", "consume.callback.max.messages"),
    ]
)
OF_PRODUCERS: Final = frozenset(
    [
        *("transactional.id", "transaction.timeout.ms", "enable.idempotence", "acks", "retries"),
        *("enable.gapless.guarantee", "request.required.acks", "message.send.max.retries"),
        *("queue.buffering.max.messages", "queue.buffering.max.kbytes", "queue.buffering.max.ms"),
        *("queue.buffering.backpressure.threshold", "linger.ms", "sticky.partitioning.linger.ms"),
        *("compression.codec", "compression.type", "compression.level", "batch.num.messages"),
        *("batch.size", "request.timeout.ms", "message.timeout.ms", "delivery.timeout.ms"),
        *("queuing.strategy", "produce.offset.report", "partitioner"),
    ]
)
_OF_CLASSIC_GROUPS: Final = (
    "partition.assignment.strategy",
    "session.timeout.ms",
    "heartbeat.interval.ms",
)
_MESSAGE_BYTES: Final = 1_000_000
_MESSAGE_BYTES_MIN: Final = 1000
_BACKOFF_MS: Final = 100
_SESSION_MS: Final = 45_000
_POLL_INTERVAL_MS: Final = 300_000


def is_among(name: str, names: frozenset[str]) -> bool:
    """Return whether a setting is one of `names`, perhaps with the prefix of a topic's settings."""
    return name.removeprefix("topic.") in names


def for_any_client(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Raise the longest pause between connection attempts to the first one, as Java does, and the
    limit of a record to Java's limit of a request."""
    found = dict(settings)
    first_ms = _number(found, "reconnect.backoff.ms", _BACKOFF_MS)
    if first_ms > _number(found, "reconnect.backoff.max.ms", first_ms):
        found["reconnect.backoff.max.ms"] = first_ms
    request_bytes = _number(found, REQUEST_BYTES, 0)
    found.pop(REQUEST_BYTES, None)
    if request_bytes > _MESSAGE_BYTES and "message.max.bytes" not in found:
        found["message.max.bytes"] = request_bytes
        # Java's producer splits a batch that the topic refuses as too large, and librdkafka cannot.
        if _number(found, "batch.size", 0) > _MESSAGE_BYTES:
            found["batch.size"] = _MESSAGE_BYTES
    return found


def for_producer(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Extend a command's timeout for a record if an application's linger would use it up."""
    linger_ms = _number(settings, "linger.ms", 0)
    if 0 < (timeout_ms := _number(settings, "message.timeout.ms", 0)) <= linger_ms:
        return {**settings, "message.timeout.ms": linger_ms + timeout_ms}
    return dict(settings)


def for_consumer(settings: Mapping[str, Any]) -> dict[str, Any]:
    """Resolve what librdkafka's consumer takes for contradictions."""
    found = dict(settings)
    if str(found.get("group.protocol")).lower() == "consumer":  # The broker decides these.
        found = {name: value for name, value in found.items() if name not in _OF_CLASSIC_GROUPS}
    session_ms = _number(found, "session.timeout.ms", _SESSION_MS)
    if _number(found, "max.poll.interval.ms", _POLL_INTERVAL_MS) < session_ms:
        found["max.poll.interval.ms"] = session_ms
    message_bytes = _number(found, "message.max.bytes", _MESSAGE_BYTES)
    if (fetch_bytes := _number(found, "fetch.max.bytes", message_bytes)) < message_bytes:
        # A larger record is still fetched, as the first of a response.
        found["fetch.max.bytes"] = found["message.max.bytes"] = max(fetch_bytes, _MESSAGE_BYTES_MIN)
    return found


def _number(settings: Mapping[str, Any], name: str, default: int) -> int:
    """Return `default` also for a value that is no plain number, which librdkafka judges."""
    text = str(settings.get(name, ""))
    return int(text) if text.isascii() and text.isdigit() and len(text) < 20 else default
