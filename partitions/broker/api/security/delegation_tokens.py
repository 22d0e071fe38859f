"""Handles the APIs of delegation tokens (38 to 41) like a Kafka broker on which tokens are
disabled."""

from typing import NoReturn

from partitions.broker.api.framework.context import RequestContext
from partitions.broker.api.security.services import SecurityServices
from partitions.broker.security import ANONYMOUS
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import create_delegation_token as create
from partitions.protocol.wire import describe_delegation_token as describe
from partitions.protocol.wire import expire_delegation_token as expire
from partitions.protocol.wire import renew_delegation_token as renew

NO_TIME = -1
USER = "User"
_Request = (
    create.CreateDelegationTokenRequest
    | renew.RenewDelegationTokenRequest
    | expire.ExpireDelegationTokenRequest
    | describe.DescribeDelegationTokenRequest
)


def handle(services: SecurityServices, context: RequestContext, request: _Request) -> NoReturn:
    """Refuse any request about delegation tokens. As in Kafka, an anonymous client gets a different
    error."""
    if context.principal == ANONYMOUS:
        text = "delegation tokens are for clients that have authenticated"
        raise KafkaError(ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED, text)
    raise KafkaError(
        ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED, "delegation tokens are not supported"
    )


def refuse_create(
    context: RequestContext, request: create.CreateDelegationTokenRequest, error: KafkaError
) -> create.CreateDelegationTokenResponse:
    """Build an error response that still has principal names, because Java's client parses them
    even after an error."""
    owner = request.owner_principal_name
    return create.CreateDelegationTokenResponse(
        error_code=error.code.value,
        principal_type=(owner and request.owner_principal_type) or USER,
        principal_name=owner or context.principal.name,
        token_requester_principal_type=USER,
        token_requester_principal_name=context.principal.name,
        issue_timestamp=NO_TIME,
        expiry_timestamp=NO_TIME,
        max_timestamp=NO_TIME,
    )


def refuse_renew(
    context: RequestContext, request: renew.RenewDelegationTokenRequest, error: KafkaError
) -> renew.RenewDelegationTokenResponse:
    """Build a RenewDelegationToken response with this error and no expiry time."""
    return renew.RenewDelegationTokenResponse(error_code=error.code.value, expiry_timestamp=NO_TIME)


def refuse_expire(
    context: RequestContext, request: expire.ExpireDelegationTokenRequest, error: KafkaError
) -> expire.ExpireDelegationTokenResponse:
    """Build an ExpireDelegationToken response with this error and no expiry time."""
    return expire.ExpireDelegationTokenResponse(
        error_code=error.code.value, expiry_timestamp=NO_TIME
    )
