"""etcd's error codes and texts. Its clients decide by them what to do."""

from __future__ import annotations

from typing import Final

from metadata.etcd.call import (
    DATA_LOSS,
    FAILED_PRECONDITION,
    INVALID_ARGUMENT,
    NOT_FOUND,
    OUT_OF_RANGE,
    PERMISSION_DENIED,
    RESOURCE_EXHAUSTED,
    UNAUTHENTICATED,
    UNAVAILABLE,
    UNKNOWN,
    Status,
)
from metadata.store import errors
from metadata.store.auth.changes import Reason

EMPTY_KEY: Final = Status(INVALID_ARGUMENT, "etcdserver: key is not provided")
KEY_NOT_FOUND: Final = Status(INVALID_ARGUMENT, "etcdserver: key not found")
VALUE_PROVIDED: Final = Status(INVALID_ARGUMENT, "etcdserver: value is provided")
LEASE_PROVIDED: Final = Status(INVALID_ARGUMENT, "etcdserver: lease is provided")
TOO_MANY_OPERATIONS: Final = Status(
    INVALID_ARGUMENT, "etcdserver: too many operations in txn request"
)
DUPLICATE_KEY: Final = Status(INVALID_ARGUMENT, "etcdserver: duplicate key given in txn request")
INVALID_SORT_OPTION: Final = Status(INVALID_ARGUMENT, "etcdserver: invalid sort option")
INVALID_COMPARE: Final = Status(INVALID_ARGUMENT, "etcdserver: invalid comparison")
REQUEST_TOO_LARGE: Final = Status(INVALID_ARGUMENT, "etcdserver: request is too large")
TOO_MANY_REQUESTS: Final = Status(RESOURCE_EXHAUSTED, "etcdserver: too many requests")
NO_SPACE: Final = Status(RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded")
CORRUPT: Final = Status(DATA_LOSS, "etcdserver: corrupt cluster")
COMPACTED: Final = Status(OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted")
FUTURE_REVISION: Final = Status(
    OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision"
)

LEASE_NOT_FOUND: Final = Status(NOT_FOUND, "etcdserver: requested lease not found")
LEASE_EXISTS: Final = Status(FAILED_PRECONDITION, "etcdserver: lease already exists")
TTL_TOO_LARGE: Final = Status(OUT_OF_RANGE, "etcdserver: too large lease TTL")

MEMBER_NOT_FOUND: Final = Status(NOT_FOUND, "etcdserver: member not found")
MEMBER_NOT_LEARNER: Final = Status(
    FAILED_PRECONDITION, "etcdserver: can only promote a learner member"
)
MEMBER_BAD_URLS: Final = Status(INVALID_ARGUMENT, "etcdserver: given member URLs are invalid")
PEER_URL_EXISTS: Final = Status(FAILED_PRECONDITION, "etcdserver: Peer URLs already exists")
TOO_FEW_STARTED: Final = Status(
    FAILED_PRECONDITION,
    "etcdserver: re-configuration failed due to not enough started members",
)
NO_LEADER: Final = Status(UNAVAILABLE, "etcdserver: no leader")
NOT_LEADER: Final = Status(FAILED_PRECONDITION, "etcdserver: not leader")
INVALID_ALARM: Final = Status(INVALID_ARGUMENT, "etcdserver: invalid alarm")
BAD_TRANSFEREE: Final = Status(FAILED_PRECONDITION, "etcdserver: bad leader transferee")
TIMED_OUT: Final = Status(UNAVAILABLE, "etcdserver: request timed out")
PERMISSION_NOT_GIVEN: Final = Status(INVALID_ARGUMENT, "etcdserver: permission not given")
SESSION_EXPIRED: Final = Status(UNKNOWN, "mutex: session is expired")
MISSING_LEADER_KEY: Final = Status(UNKNOWN, '"leader" field must be provided')
NOT_ELECTED: Final = Status(UNKNOWN, "election: not leader")
NO_ELECTED_LEADER: Final = Status(UNKNOWN, "election: no leader")

OF_REASONS: Final[dict[int, Status]] = {
    Reason.NO_USER: Status(INVALID_ARGUMENT, "etcdserver: user name is empty"),
    Reason.OUTDATED: Status(UNAUTHENTICATED, "etcdserver: invalid auth token"),
    Reason.DENIED: Status(PERMISSION_DENIED, "etcdserver: permission denied"),
    Reason.WRONG_PASSWORD: Status(
        INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password"
    ),
    Reason.NOT_ENABLED: Status(FAILED_PRECONDITION, "etcdserver: authentication is not enabled"),
    Reason.NO_ROOT_USER: Status(FAILED_PRECONDITION, "etcdserver: root user does not exist"),
    Reason.NO_ROOT_ROLE: Status(
        FAILED_PRECONDITION, "etcdserver: root user does not have root role"
    ),
    Reason.USER_EXISTS: Status(FAILED_PRECONDITION, "etcdserver: user name already exists"),
    Reason.USER_NOT_FOUND: Status(FAILED_PRECONDITION, "etcdserver: user name not found"),
    Reason.ROLE_EXISTS: Status(FAILED_PRECONDITION, "etcdserver: role name already exists"),
    Reason.ROLE_NOT_FOUND: Status(FAILED_PRECONDITION, "etcdserver: role name not found"),
    Reason.EMPTY_ROLE: Status(INVALID_ARGUMENT, "etcdserver: role name is empty"),
    Reason.ROLE_NOT_GRANTED: Status(
        FAILED_PRECONDITION, "etcdserver: role is not granted to the user"
    ),
    Reason.PERMISSION_NOT_GRANTED: Status(
        FAILED_PRECONDITION, "etcdserver: permission is not granted to the role"
    ),
    Reason.INVALID: Status(INVALID_ARGUMENT, "etcdserver: invalid auth management"),
    Reason.HAS_NO_PASSWORD: Status(
        UNKNOWN, "auth: authentication failed, password was given for no password user"
    ),
    Reason.LONG_PASSWORD: Status(UNKNOWN, "bcrypt: password length exceeds 72 bytes"),
}
_OF_AUTH: Final = (
    errors.LoginRequired,
    errors.LoginFailed,
    errors.PermissionDenied,
    errors.AuthRefused,
)
_OF_STORE: Final[dict[type[errors.StoreError], Status]] = {
    errors.Compacted: COMPACTED,
    errors.DuplicateKey: DUPLICATE_KEY,
    errors.FutureRevision: FUTURE_REVISION,
    errors.KeyNotFound: KEY_NOT_FOUND,
    errors.LeaseExists: LEASE_EXISTS,
    errors.LeaseNotFound: LEASE_NOT_FOUND,
    errors.NoSpace: NO_SPACE,
    errors.NotAMember: MEMBER_NOT_FOUND,
    errors.TooLarge: REQUEST_TOO_LARGE,
    errors.TooManyOperations: TOO_MANY_OPERATIONS,
}


def status_of(error: errors.StoreError) -> Status:
    """The status for an error of the store."""
    if isinstance(error, _OF_AUTH):
        return OF_REASONS[error.number]
    if type(error) in _OF_STORE:
        return _OF_STORE[type(error)]
    code = INVALID_ARGUMENT if isinstance(error, errors.Refused) else UNAVAILABLE
    return Status(code, f"etcdserver: {error}")
