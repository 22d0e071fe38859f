"""Keeps whoever has set up a share group's dead letters from getting records without READ.

The controller stores that client as the owner. A partition's leader checks the owner's permissions
before each batch of copies, because the group's topics and the ACLs change.
"""

from functools import lru_cache
from typing import NamedTuple

from metadata.cluster.settings.groups.dead_letter_owner import OWNER, DeadLetterOwner
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.api.framework.delay_permissions import targets_of
from partitions.broker.api.framework.services import BaseServices
from partitions.broker.security import CLUSTER, Operation, Principal, topic_resource
from partitions.broker.security.authorizer import Caller
from partitions.protocol.errors import ErrorCode, KafkaError


class _AbsentClient(NamedTuple):
    """A `Caller` without a connection."""

    principal: Principal
    peer: str
    listener: str = ""
    api_key: int = -1


def as_owner(services: BaseServices, context: RequestContext) -> str:
    """Return the client as an owner, or "" for an administrator, who could create any ACL."""
    if services.access.is_allowed(context, Operation.ALTER, CLUSTER):
        return ""
    principal, host = context.principal, context.peer.rpartition(":")[0]
    return str(DeadLetterOwner(principal.name, host, tuple(sorted(principal.groups))))


def gains_nothing(services: BaseServices, caller: Caller, group: str, topic: str | None) -> bool:
    """Return whether `topic` is the usual one for the group's dead letters, and the caller cannot
    read them there. So an account may set up queues without reading them."""
    usual = services.settings.dead_letters_prefix + group
    return topic == usual and not any(
        _may_read(services, caller, name) for name in (usual, *targets_of(services.image(), usual))
    )


def require_owner_may_read(
    services: BaseServices, owner: str, group: str, source: str, topic: str
) -> None:
    """Raise KafkaError unless the group's `owner` may have records of `source` copied to the
    dead-letter topic `topic`."""
    caller = _caller(owner)
    if not (_may_read(services, caller, source) or gains_nothing(services, caller, group, topic)):
        raise KafkaError(
            ErrorCode.TOPIC_AUTHORIZATION_FAILED,
            f"{caller.principal} has set them up, and may not read the topic {source}: allow "
            f"that, or let an administrator approve the copies in {topic} by unsetting the "
            f"group's {OWNER}",
        )


@lru_cache(maxsize=256)
def _caller(owner: str) -> _AbsentClient:
    user, host, groups = DeadLetterOwner.parse(owner)
    return _AbsentClient(Principal("User", user, frozenset(groups)), f"{host}:0")


def _may_read(services: BaseServices, caller: Caller, topic: str) -> bool:
    return services.access.authorizer.authorize(caller, Operation.READ, topic_resource(topic))
