"""Decides which failed requests are retried, and for how long."""

from typing import Any, Final, NamedTuple

from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey

TRANSIENT: Final = frozenset(code for code in ErrorCode if code.retriable) - {
    ErrorCode.CORRUPT_MESSAGE,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.UNKNOWN_TOPIC_ID,
    ErrorCode.LISTENER_NOT_FOUND,
    ErrorCode.ELECTION_NOT_NEEDED,
    ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE,
    ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE,
    ErrorCode.FETCH_SESSION_ID_NOT_FOUND,
    ErrorCode.INVALID_FETCH_SESSION_EPOCH,
    ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR,
    ErrorCode.SHARE_SESSION_NOT_FOUND,
    ErrorCode.INVALID_SHARE_SESSION_EPOCH,
}
"""The client retries these error codes by default, because their cause goes away by itself.

Some codes that Kafka calls retriable are left out. They are a final answer, such as that a topic
does not exist, or need a different request.
"""

READS: Final = frozenset(
    [
        *(key for key in ApiKey if "DESCRIBE" in key.name or key.name.startswith("LIST_")),
        ApiKey.API_VERSIONS,
        ApiKey.FETCH,
        ApiKey.FIND_COORDINATOR,
        ApiKey.METADATA,
        ApiKey.OFFSET_FETCH,
        ApiKey.OFFSET_FOR_LEADER_EPOCH,
    ]
)
"""APIs that change nothing, so that a failed request never has an unknown outcome."""
_WAITING: Final = frozenset([ApiKey.JOIN_GROUP, ApiKey.SYNC_GROUP, ApiKey.SHARE_FETCH])


def may_overlap(request: wire.Request[Any], *, idempotent: bool, wait_s: float) -> bool:
    """Return whether a request may be in flight together with others of its connection.

    It must be safe to repeat, because a broken connection leaves the outcomes of all unknown. It
    must not be a long poll, because the requests behind one cannot be withdrawn, and may reach the
    broker after the end of their SASL session.
    """
    key = request.API_KEY
    if wait_s > 0 or key in _WAITING:
        return False
    if key is ApiKey.FETCH and getattr(request, "max_wait", 0) > 0:
        return False
    return idempotent or key in READS


class RetryPolicy(NamedTuple):
    """Tells a client which errors to retry, how often, and for how long."""

    timeout_s: float
    """No attempt begins later than this many seconds after the first one."""
    backoff_s: float = 0.1
    codes: frozenset[ErrorCode] = TRANSIENT
    """The errors to retry. A failed connection or a missing response is NETWORK_EXCEPTION."""
    wait_for_cluster: bool = False
    """If this is set, the client retries even before it has reached any broker. It is off by
    default, because the usual cause is a mistyped address."""


NO_RETRY: Final = RetryPolicy(0)
"""For callers that have to know the outcome of each request."""
