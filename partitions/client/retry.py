"""Which failed requests are repeated, and for how long."""

from __future__ import annotations

from typing import Final, NamedTuple

from partitions.errors import ErrorCode
from partitions.wire import ApiKey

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
"""The retriable codes that pass by themselves. The others are results, such as that a topic does
not exist, or need another request."""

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
"""APIs that change nothing, so that their outcome is never unknown."""


class RetryPolicy(NamedTuple):
    """A policy of retries."""

    timeout_s: float
    """No attempt begins later than this after the first one."""
    backoff_s: float = 0.1
    codes: frozenset[ErrorCode] = TRANSIENT
    """The errors to retry. A missing connection or response is NETWORK_EXCEPTION."""
    wait_for_cluster: bool = False
    """Also retry before any broker has been reached. More often, the address is mistyped."""


NO_RETRY: Final = RetryPolicy(0)
"""For callers that have to know the outcome of each request."""
