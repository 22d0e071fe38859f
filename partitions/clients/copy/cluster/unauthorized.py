"""Tells whether ACLs keep a backup or a promotion from seeing all that it was asked for.

A description only warns that something may be hidden. Before a command fails for that, further
requests narrow it down to what the user has selected.
"""

from collections.abc import Callable

from partitions.clients.copy.cluster import describing
from partitions.clients.copy.findings import some_of
from partitions.clients.copy.model import NOT_READ, ClusterDescription, TopicSelection
from partitions.clients.kafka import ANY, Client, ClientError
from partitions.protocol import wire


async def unauthorized(
    client: Client, found: ClusterDescription, wanted: Callable[[str], bool]
) -> list[str]:
    """Return a message for each selected thing that this user may not see in the cluster `found`.
    Whoever names topics has not asked for the rest of the cluster."""
    texts = await unauthorized_topics(client, found, wanted)
    if _patterns(wanted):
        return texts
    denials = {*NOT_READ.values(), describing.HIDDEN_GROUPS}
    return texts + [
        text for text in found.omitted if text in denials or text.endswith(describing.NO_SUPER_USER)
    ]


async def unauthorized_topics(
    client: Client, found: ClusterDescription, wanted: Callable[[str], bool]
) -> list[str]:
    """Return messages if ACLs may hide `wanted` topics from this user, and otherwise none."""
    if describing.HIDDEN_TOPICS not in found.omitted or await _sees_all_topics(client):
        return []
    patterns = _patterns(wanted)
    if not patterns and describing.NO_ACLS in found.omitted:
        return [describing.HIDDEN_TOPICS]
    # A name that has no ACL of its own stands for all such names that match a pattern.
    samples = {each.replace("*", describing.ANY_NAME) for each in patterns or ["*"]}
    named = describing.topics_in(found.acls)
    hidden = await describing.hidden(client, filter(wanted, samples | named))
    if known := named.intersection(hidden):
        return [describing.HIDDEN_TOPICS, f"ACLs hide these names of topics: {some_of(known)}"]
    return [describing.HIDDEN_TOPICS] if hidden else []


def _patterns(wanted: Callable[[str], bool]) -> list[str]:
    return [*wanted.topics] if isinstance(wanted, TopicSelection) else []


async def _sees_all_topics(client: Client) -> bool:
    """Return whether a broker confirms that no existing topic is hidden. Kafka cannot."""
    request = wire.describe_health.DescribeHealthRequest()
    try:
        return not (await client.request(ANY, request, version=range(1, 2))).hidden_topics
    except ClientError as error:
        if error.retriable:
            raise
        return False
