"""Handles DescribeUserScramCredentials (50) and AlterUserScramCredentials (51), which manage SCRAM
users.

Clients send salted passwords, which would be enough to authenticate. So only the derived keys that
verify an authentication are forwarded to the controller. Our own ExportScramCredentials and
ImportScramCredentials copy these keys between clusters.
"""

from collections import Counter

from metadata.cluster.quorum.controller_operations import ALTER_CREDENTIALS
from metadata.cluster.records import ScramCredential
from metadata.cluster.scram_credentials import (
    NUMBERS,
    SALT_BYTES_MAX,
    ScramMechanism,
    credential,
    digest_bytes,
    has_password,
)
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.controller_calls import RequestItems
from partitions.broker.api.framework.gather import TIMEOUT_MS_MAX
from partitions.broker.api.security.services import SecurityServices
from partitions.broker.security import ANONYMOUS, CLUSTER, Operation
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import alter_user_scram_credentials as altering
from partitions.protocol.wire import describe_user_scram_credentials as describing
from partitions.protocol.wire import export_scram_credentials as exporting
from partitions.protocol.wire import import_scram_credentials as importing

_Change = altering.ScramCredentialDeletion | altering.ScramCredentialUpsertion


def alter(
    services: SecurityServices,
    context: RequestContext,
    request: altering.AlterUserScramCredentialsRequest,
) -> Answer[altering.AlterUserScramCredentialsResponse]:
    """Set and delete SCRAM credentials. Either all changes of a user are made, or none."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    items = RequestItems[altering.AlterUserScramCredentialsResult]()
    changes: dict[str, list[_Change]] = {}
    for change in _changes(request):
        changes.setdefault(change.name, []).append(change)
    for user, given in changes.items():
        answer = altering.AlterUserScramCredentialsResult(user=user, error_message=None)
        try:
            _require_may_change(services, context, user)
            if len({change.mechanism for change in given}) < len(given):
                raise KafkaError(ErrorCode.DUPLICATE_RESOURCE, "a mechanism is listed twice")
            wanted = [[change.mechanism, _credential(change)] for change in given]
            items.ask(answer, {"user": user, "changes": wanted}, f"user:{user}")
        except KafkaError as error:
            items.refuse(answer, error.code, error.message)
    body = altering.AlterUserScramCredentialsResponse(results=items.answers)
    return services.calls.forward(context, ALTER_CREDENTIALS, {}, items, body, TIMEOUT_MS_MAX)


def _require_may_change(services: SecurityServices, context: RequestContext, user: str) -> None:
    """Without an authorizer, let a client that has logged in only change its own password, unless
    it is a super user. A listener without logins is open on purpose."""
    principal = context.principal
    if services.access.authorizer.has_acls or principal is ANONYMOUS:
        return
    is_own = principal.name == user and has_password(services.image().credentials, user)
    if not is_own and str(principal) not in services.super_users:
        services.access.audit.refused(context, Operation.ALTER, CLUSTER)
        raise KafkaError(
            ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
            f"without ACLs, only a super user may create, change or delete other users: add "
            f"{principal} to super.users on all brokers",
        )


def _changes(request: altering.AlterUserScramCredentialsRequest) -> list[_Change]:
    return [*request.deletions, *request.upsertions]


def _credential(change: _Change) -> list[object] | None:
    """Derive the keys to store from a salted password, in the form that the controller takes.
    Return None for a deletion."""
    if isinstance(change, altering.ScramCredentialDeletion):
        return None
    mechanism = _checked(change.mechanism, change.salt, change.salted_password)
    return list(credential(mechanism, change.salted_password, change.salt, change.iterations))


def _checked(number: int, salt: bytes, *keys: bytes) -> ScramMechanism:
    if number not in NUMBERS:
        raise KafkaError(ErrorCode.UNSUPPORTED_SASL_MECHANISM, f"mechanism {number} is unknown")
    mechanism = ScramMechanism(number)
    if any(len(key) != digest_bytes(mechanism) for key in keys):
        raise KafkaError(
            ErrorCode.UNACCEPTABLE_CREDENTIAL, "the salted password or a key has the wrong length"
        )
    if not 0 < len(salt) <= SALT_BYTES_MAX:
        raise KafkaError(
            ErrorCode.UNACCEPTABLE_CREDENTIAL, f"the salt must have 1 to {SALT_BYTES_MAX} bytes"
        )
    return mechanism


def export_keys(
    services: SecurityServices,
    context: RequestContext,
    request: exporting.ExportScramCredentialsRequest,
) -> exporting.ExportScramCredentialsResponse:
    """Handle ExportScramCredentials, which returns the stored SCRAM keys of all users.

    Only a super user may export them, because they may also be valid on other systems.
    """
    access = services.access
    access.require(context, Operation.ALTER, CLUSTER)
    if not access.authorizer.is_super_user(context):
        access.audit.refused(context, Operation.ALL, CLUSTER)
        text = "only a super user can export credentials (super.users)"
        raise KafkaError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, text)
    access.audit.changed(context, [("user:*", ErrorCode.NONE.name)])
    return exporting.ExportScramCredentialsResponse(
        credentials=[
            exporting.ExportedCredential(user=user, mechanism=mechanism, **keys._asdict())
            for (user, mechanism), keys in sorted(services.image().credentials.items())
            if mechanism in NUMBERS
        ]
    )


def import_keys(
    services: SecurityServices,
    context: RequestContext,
    request: importing.ImportScramCredentialsRequest,
) -> Answer[importing.ImportScramCredentialsResponse]:
    """Handle ImportScramCredentials, quorate's own request that stores SCRAM keys which were
    exported from another cluster. Either all credentials of a user are set, or none."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    items = RequestItems[importing.ImportedUser]()
    users: dict[str, dict[int, importing.ImportedCredential]] = {}
    for each in request.credentials:
        users.setdefault(each.user, {})[each.mechanism] = each
    for user, given in users.items():
        answer = importing.ImportedUser(user=user)
        try:
            _require_may_change(services, context, user)
            wanted = [[number, _keys(each)] for number, each in given.items()]
            items.ask(answer, {"user": user, "changes": wanted}, f"user:{user}")
        except KafkaError as error:
            items.refuse(answer, error.code, error.message)
    body = importing.ImportScramCredentialsResponse(results=items.answers)
    return services.calls.forward(context, ALTER_CREDENTIALS, {}, items, body, TIMEOUT_MS_MAX)


def _keys(given: importing.ImportedCredential) -> list[object]:
    _checked(given.mechanism, given.salt, given.stored_key, given.server_key)
    return list(ScramCredential(given.salt, given.iterations, given.stored_key, given.server_key))


def describe(
    services: SecurityServices,
    context: RequestContext,
    request: describing.DescribeUserScramCredentialsRequest,
) -> Answer[describing.DescribeUserScramCredentialsResponse]:
    """List the mechanisms and iteration counts of the named users, or of all. Keys are never
    shown."""
    services.access.require(context, Operation.DESCRIBE, CLUSTER)
    known: dict[str, list[describing.CredentialInfo]] = {}
    for (user, mechanism), keys in sorted(services.image().credentials.items()):
        if mechanism in NUMBERS:
            info = describing.CredentialInfo(mechanism=mechanism, iterations=keys.iterations)
            known.setdefault(user, []).append(info)
    times = Counter([each.name for each in request.users or ()]) or dict.fromkeys(known, 1)
    return describing.DescribeUserScramCredentialsResponse(
        error_message=None,
        results=[_described(user, count, known.get(user)) for user, count in times.items()],
    )


def _described(
    user: str, count: int, infos: list[describing.CredentialInfo] | None
) -> describing.DescribeUserScramCredentialsResult:
    code, message = ErrorCode.NONE, None
    if count > 1:
        code, message = ErrorCode.DUPLICATE_RESOURCE, f"the user is listed {count} times"
    elif infos is None:
        code, message = ErrorCode.RESOURCE_NOT_FOUND, "there is no such user"
    return describing.DescribeUserScramCredentialsResult(
        user=user,
        error_code=code.value,
        error_message=message,
        credential_infos=infos if infos and code is ErrorCode.NONE else [],
    )


def refuse_alter(
    context: RequestContext, request: altering.AlterUserScramCredentialsRequest, error: KafkaError
) -> altering.AlterUserScramCredentialsResponse:
    """Build a response in which every named user has this error."""
    users = dict.fromkeys([each.name for each in _changes(request)])
    return altering.AlterUserScramCredentialsResponse(
        results=[
            altering.AlterUserScramCredentialsResult(
                user=user, error_code=error.code.value, error_message=error.message
            )
            for user in users
        ]
    )
