"""Maps Kafka's error codes to their names, and to the exceptions that commands raise (subclasses of
`Failed`)."""

from typing import Final

from partitions.clients.kafka import ClientError
from partitions.clients.tools.errors import (
    AlreadyExists,
    AuthenticationFailed,
    ClusterUnavailable,
    Denied,
    Failed,
    NotFound,
)
from partitions.protocol.errors import ErrorCode

_TYPES: Final[dict[int, type[Failed]]] = {
    **{code: Denied for code in ErrorCode if code.name.endswith("AUTHORIZATION_FAILED")},
    ErrorCode.SASL_AUTHENTICATION_FAILED: AuthenticationFailed,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: NotFound,
    ErrorCode.UNKNOWN_TOPIC_ID: NotFound,
    ErrorCode.GROUP_ID_NOT_FOUND: NotFound,
    ErrorCode.TRANSACTIONAL_ID_NOT_FOUND: NotFound,
    ErrorCode.RESOURCE_NOT_FOUND: NotFound,
    ErrorCode.BROKER_ID_NOT_REGISTERED: NotFound,
    ErrorCode.TOPIC_ALREADY_EXISTS: AlreadyExists,
}


def type_of(code: int) -> type[Failed]:
    """Return the subclass of Failed that fits a broker's error code."""
    if code in _TYPES:
        return _TYPES[code]
    return ClusterUnavailable if ClientError.of(code).retriable else Failed


def code_name(code: int) -> str:
    """Return Kafka's name for an error code, or `error N` for one that this release does not
    know."""
    try:
        return ErrorCode(code).name
    except ValueError:
        return f"error {code}"
