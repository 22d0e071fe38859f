"""Tells whether ACLs hide topics, groups or transactional ids from the client's user.

Brokers leave out of a list what the user may not describe, and do not say so. Whoever concludes
from a list that something is absent must ask here first.
"""

from typing import Final

from metadata.cluster.acls import WILDCARD, AclFilter, AclResourceType, PatternType
from partitions.clients.kafka.acls import describe_request
from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import unless_lacking
from partitions.clients.kafka.routing import ANY
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.time_slices import slices

_ANY_NAME: Final = "?quorate-any-name"
"""No ACL is expected to name this, so it stands for all names that have no ACL of their own."""
_IDS_AT_ONCE: Final = 500


async def may_describe_cluster(client: Client) -> bool:
    """Return whether the user has DESCRIBE on the cluster, with which brokers list all groups.

    The question is not logged as a denial. A broker that cannot tell is assumed to allow it.
    """
    request = wire.describe_cluster.DescribeClusterRequest(
        include_cluster_authorized_operations=True
    )
    found = await unless_lacking(client.request(ANY, request))
    return found is None or found.cluster_authorized_operations != 0


async def hidden_topics(client: Client) -> int | None:
    """Count the topics that the user may not describe, or return None if it may not know.

    Kafka does not count them, so there the result is 0 for a user who may describe the cluster.
    """
    if not await may_describe_cluster(client):
        return None
    health = await unless_lacking(client.request(ANY, wire.describe_health.DescribeHealthRequest()))
    return 0 if health is None else health.hidden_topics


async def hides_transactional_ids(client: Client) -> bool | None:
    """Return whether there is a transactional id, used or not, that the user may not describe.

    Brokers refuse such an id if it is asked for by name. So this asks for each name and prefix in
    the ACLs, and for one that has no ACL. If that one is allowed but the user may not read the
    ACLs, the result is None: one of them may deny some ids.
    """
    off, denied = ErrorCode.SECURITY_DISABLED, ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    wanted = describe_request(AclFilter(AclResourceType.TRANSACTIONAL_ID))
    acls = await client.request(ANY, wanted, accept=(off, denied))
    if acls.error_code == off:
        return False
    names = {
        each.resource_name + (_ANY_NAME if each.pattern_type == PatternType.PREFIXED else "")
        for each in acls.resources
    }
    for some in slices([_ANY_NAME, *sorted(names - {WILDCARD})], _IDS_AT_ONCE):
        request = wire.describe_transactions.DescribeTransactionsRequest(transactional_ids=some)
        codes = {each.error_code for each in (await client.send(ANY, request)).transaction_states}
        if ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED in codes:
            return True
    return None if acls.error_code == denied else False
