"""Translates the error codes of transactional requests into older ones, for clients whose request
version does not know the newer codes."""

from partitions.protocol.errors import ErrorCode

OPEN = ErrorCode.COORDINATOR_NOT_AVAILABLE
"""As in Kafka, a transactional request without a result in time gets this error, so that the client
retries and learns the outcome. After REQUEST_TIMED_OUT, librdkafka would abort a transaction that
may be committed."""


def shown(
    error: ErrorCode, version: int, abortable_since: int, fenced_since: int = 99
) -> ErrorCode:
    """Return the error code to send for a request of `version`.

    The API has TRANSACTION_ABORTABLE from the version `abortable_since`, and PRODUCER_FENCED from
    `fenced_since`. Earlier versions get older codes instead.
    """
    if error is ErrorCode.PRODUCER_FENCED and version < fenced_since:
        return ErrorCode.INVALID_PRODUCER_EPOCH
    if error is ErrorCode.TRANSACTION_ABORTABLE and version < abortable_since:
        return ErrorCode.INVALID_TXN_STATE
    return error
