"""etcd's error codes and texts. They must match etcd's, because clients compare them."""

from typing import Final

from metadata.store import errors
from metadata.store.auth.changes import AuthErrorReason
from metadata.store.etcd.call import (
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
    GrpcStatus,
)

EMPTY_KEY: Final = GrpcStatus(INVALID_ARGUMENT, "etcdserver: key is not provided")
KEY_NOT_FOUND: Final = GrpcStatus(INVALID_ARGUMENT, "etcdserver: key not found")
VALUE_PROVIDED: Final = GrpcStatus(INVALID_ARGUMENT, "etcdserver: value is provided")
LEASE_PROVIDED: Final = GrpcStatus(INVALID_ARGUMENT, "etcdserver: lease is provided")
TOO_MANY_OPERATIONS: Final = GrpcStatus(
    INVALID_ARGUMENT, "etcdserver: too many operations in txn request"
)
DUPLICATE_KEY: Final = GrpcStatus(
    INVALID_ARGUMENT, "etcdserver: duplicate key given in txn request"
)
INVALID_SORT_OPTION: Final = GrpcStatus(INVALID_ARGUMENT, "etcdserver: invalid sort option")
INVALID_COMPARE: Final = GrpcStatus(INVALID_ARGUMENT, "etcdserver: invalid comparison")
REQUEST_TOO_LARGE: Final = GrpcStatus(INVALID_ARGUMENT, "etcdserver: request is too large")
TOO_MANY_REQUESTS: Final = GrpcStatus(RESOURCE_EXHAUSTED, "etcdserver: too many requests")
NO_SPACE: Final = GrpcStatus(RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded")
CORRUPT: Final = GrpcStatus(DATA_LOSS, "etcdserver: corrupt cluster")
COMPACTED: Final = GrpcStatus(
    OUT_OF_RANGE, "etcdserver: mvcc: required revision has been compacted"
)
FUTURE_REVISION: Final = GrpcStatus(
    OUT_OF_RANGE, "etcdserver: mvcc: required revision is a future revision"
)

LEASE_NOT_FOUND: Final = GrpcStatus(NOT_FOUND, "etcdserver: requested lease not found")
LEASE_EXISTS: Final = GrpcStatus(FAILED_PRECONDITION, "etcdserver: lease already exists")
TTL_TOO_LARGE: Final = GrpcStatus(OUT_OF_RANGE, "etcdserver: too large lease TTL")

MEMBER_NOT_FOUND: Final = GrpcStatus(NOT_FOUND, "etcdserver: member not found")
MEMBER_NOT_LEARNER: Final = GrpcStatus(
    FAILED_PRECONDITION, "etcdserver: can only promote a learner member"
)
MEMBER_BAD_URLS: Final = GrpcStatus(INVALID_ARGUMENT, "etcdserver: given member URLs are invalid")
PEER_URL_EXISTS: Final = GrpcStatus(FAILED_PRECONDITION, "etcdserver: Peer URLs already exists")
TOO_FEW_STARTED: Final = GrpcStatus(
    FAILED_PRECONDITION,
    "etcdserver: re-configuration failed due to not enough started members",
)
NO_LEADER: Final = GrpcStatus(UNAVAILABLE, "etcdserver: no leader")
NOT_LEADER: Final = GrpcStatus(FAILED_PRECONDITION, "etcdserver: not leader")
INVALID_ALARM: Final = GrpcStatus(INVALID_ARGUMENT, "etcdserver: invalid alarm")
BAD_TRANSFEREE: Final = GrpcStatus(FAILED_PRECONDITION, "etcdserver: bad leader transferee")
TIMED_OUT: Final = GrpcStatus(UNAVAILABLE, "etcdserver: request timed out")
PERMISSION_NOT_GIVEN: Final = GrpcStatus(INVALID_ARGUMENT, "etcdserver: permission not given")
SESSION_EXPIRED: Final = GrpcStatus(UNKNOWN, "mutex: session is expired")
MISSING_LEADER_KEY: Final = GrpcStatus(UNKNOWN, '"leader" field must be provided')
NOT_ELECTED: Final = GrpcStatus(UNKNOWN, "election: not leader")
NO_ELECTED_LEADER: Final = GrpcStatus(UNKNOWN, "election: no leader")

OF_REASONS: Final[dict[int, GrpcStatus]] = {
    AuthErrorReason.NO_USER: GrpcStatus(INVALID_ARGUMENT, "etcdserver: user name is empty"),
    AuthErrorReason.OUTDATED: GrpcStatus(UNAUTHENTICATED, "etcdserver: invalid auth token"),
    AuthErrorReason.DENIED: GrpcStatus(PERMISSION_DENIED, "etcdserver: permission denied"),
    AuthErrorReason.WRONG_PASSWORD: GrpcStatus(
        INVALID_ARGUMENT, "etcdserver: authentication failed, invalid user ID or password"
    ),
    AuthErrorReason.NOT_ENABLED: GrpcStatus(
        FAILED_PRECONDITION, "etcdserver: authentication is not enabled"
    ),
    AuthErrorReason.NO_ROOT_USER: GrpcStatus(
        FAILED_PRECONDITION, "etcdserver: root user does not exist"
    ),
    AuthErrorReason.NO_ROOT_ROLE: GrpcStatus(
        FAILED_PRECONDITION, "etcdserver: root user does not have root role"
    ),
    AuthErrorReason.USER_EXISTS: GrpcStatus(
        FAILED_PRECONDITION, "etcdserver: user name already exists"
    ),
    AuthErrorReason.USER_NOT_FOUND: GrpcStatus(
        FAILED_PRECONDITION, "etcdserver: user name not found"
    ),
    AuthErrorReason.ROLE_EXISTS: GrpcStatus(
        FAILED_PRECONDITION, "etcdserver: role name already exists"
    ),
    AuthErrorReason.ROLE_NOT_FOUND: GrpcStatus(
        FAILED_PRECONDITION, "etcdserver: role name not found"
    ),
    AuthErrorReason.EMPTY_ROLE: GrpcStatus(INVALID_ARGUMENT, "etcdserver: role name is empty"),
    AuthErrorReason.ROLE_NOT_GRANTED: GrpcStatus(
        FAILED_PRECONDITION, "etcdserver: role is not granted to the user"
    ),
    AuthErrorReason.PERMISSION_NOT_GRANTED: GrpcStatus(
        FAILED_PRECONDITION, "etcdserver: permission is not granted to the role"
    ),
    AuthErrorReason.INVALID: GrpcStatus(INVALID_ARGUMENT, "etcdserver: invalid auth management"),
    AuthErrorReason.HAS_NO_PASSWORD: GrpcStatus(
        UNKNOWN, "auth: authentication failed, password was given for no password user"
    ),
    AuthErrorReason.LONG_PASSWORD: GrpcStatus(UNKNOWN, "bcrypt: password length exceeds 72 bytes"),
}
_OF_AUTH: Final = (
    errors.LoginRequired,
    errors.LoginFailed,
    errors.PermissionDenied,
    errors.AuthRefused,
)
_OF_STORE: Final[dict[type[errors.StoreError], GrpcStatus]] = {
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


def status_of(error: errors.StoreError) -> GrpcStatus:
    """Return the gRPC status with which etcd would report this error of the store."""
    if isinstance(error, _OF_AUTH):
        return OF_REASONS[error.number]
    if type(error) in _OF_STORE:
        return _OF_STORE[type(error)]
    code = INVALID_ARGUMENT if isinstance(error, errors.Refused) else UNAVAILABLE
    return GrpcStatus(code, f"etcdserver: {error}")
