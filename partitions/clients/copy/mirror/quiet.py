"""Finds out cheaply that a mirror's next cycle would have nothing to do.

The source is compared with the description of the last cycle, and not with an earlier look at it.
Otherwise an ACL could be granted, copied and revoked between two looks that agree. Nothing is ever
written here: any difference, error or doubt leads to a whole cycle.
"""

from collections.abc import Awaitable

from partitions.clients.copy.cluster import describing
from partitions.clients.copy.cluster.current_broker import CONTROLLER_S, CurrentBroker
from partitions.clients.copy.cluster.offset_watch import Led, OffsetWatch
from partitions.clients.copy.model import ClusterDescription, SourceTopic
from partitions.clients.kafka import (
    ANY,
    Address,
    Client,
    ClientError,
    TopicPartition,
    cluster,
    delays,
)
from partitions.clients.kafka.groups import descriptions
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

Metadata = wire.metadata.MetadataResponse
_CANNOT_ASK = (ErrorCode.CLUSTER_AUTHORIZATION_FAILED, ErrorCode.UNSUPPORTED_VERSION)


class QuietCheck:
    """Tells whether a mirror's clusters are still as its last cycle has found them.

    The settings of topics are too much to read. Only a cluster of quorate shows that they may have
    changed, by the end of its metadata log.
    """

    def __init__(self, source: Client, target: Client) -> None:
        self._clusters = source.retrying_briefly(0), target.retrying_briefly(0)
        self._broker = CurrentBroker(self._clusters[0])
        self._offsets = OffsetWatch(self._clusters[0])
        self._revisions: list[int | None] | None = None
        self._watched: tuple[list[SourceTopic], list[Address | None]] | None = None
        """The topics that `_offsets` has, and the leaders of all their partitions."""

    async def has_same_data(self, known: ClusterDescription) -> bool:
        """Return whether the source's topics, offsets and ACLs are as `known`."""
        revision = self._revisions[0] if self._revisions else None
        if revision is not None and self._watched and self._watched[0] is known.topics:
            return await _unless_failing(self._has_same_ends(revision))
        return await _unless_failing(self._has_same(known, is_thorough=False))

    async def is_unchanged(self, known: ClusterDescription) -> bool:
        """Return whether all that can be checked is as `known`. After False, only ask about a cycle
        that has begun later."""
        return await _unless_failing(self._has_same(known, is_thorough=True))

    async def _has_same_ends(self, revision: int) -> bool:
        return await _revision(self._clusters[0]) == revision and await self._offsets.is_unchanged()

    async def _has_same(self, known: ClusterDescription, *, is_thorough: bool) -> bool:
        self._broker.forget()
        client = self._broker.client
        if await describing.acls_if_readable(client) != known.acls:
            return False
        # Unlike `all_metadata`, this leaves the routes alone, which take as long as the request.
        request = wire.metadata.MetadataRequest(topics=None, allow_auto_topic_creation=False)
        metadata = await client.send(ANY, request, version=range(4, 14))
        if not self._has_same_topics(known, metadata) or not await self._offsets.is_unchanged():
            return False
        if is_thorough and not (
            await self._has_same_revisions()
            and await describing.with_entries(client, known, with_users=True) == known
            and await self._has_same_groups(known, metadata)
            and await _has_same_delay_states(client, known)
        ):
            return False
        return not self._broker.is_doubted

    async def _has_same_revisions(self) -> bool:
        former, self._revisions = self._revisions, [await _revision(c) for c in self._clusters]
        return former == self._revisions

    def _has_same_topics(self, known: ClusterDescription, metadata: Metadata) -> bool:
        """Compare the topics, and let `_offsets` follow the leaders of their partitions."""
        listed = describing.topics_of(metadata, lambda name: True)
        names = {*[topic.name for topic in known.topics], *known.left_out, *known.unreadable}
        if listed.keys() != names or (metadata.cluster_id or "unknown") != known.cluster_id:
            return False
        brokers = {each.node_id: Address(each.host, each.port) for each in metadata.brokers}
        leaders: list[Address | None] = []
        for topic in known.topics:
            own = listed[topic.name]
            if describing.id_of(own) != topic.id or len(own.partitions) != len(topic.partitions):
                return False
            nodes = {part.partition_index: part.leader_id for part in own.partitions}
            leaders += [brokers.get(nodes.get(number, -1)) for number in range(len(nodes))]
        if None in leaders:
            return False
        if self._watched != (known.topics, leaders):
            self._offsets.expect(_by_leader(known.topics, leaders))
        self._watched = known.topics, leaders
        return True

    async def _has_same_groups(self, known: ClusterDescription, metadata: Metadata) -> bool:
        client = self._broker.client
        listed = await descriptions.list_all_groups(client, metadata)
        found = await describing.group_positions(
            client,
            known.groups,
            broker=self._broker,
            listing=(metadata, listed, True),
            with_starts=True,
        )
        topics = {topic.name: topic for topic in known.topics}
        watermarks = {
            TopicPartition(topic.name, number): topic.watermarks.get(number, span.end)
            for (_, is_share), own in found.positions.items()
            if is_share
            for name, number in own
            if (topic := topics.get(name)) and number < len(topic.partitions)
            if (span := topic.partitions[number])
        }
        groups = describing.groups_in(found.positions, watermarks, known.topics, found.begun)
        expected = [(g.name, g.offsets, g.starts) for g in known.groups if g.offsets or g.starts]
        present = [(g.name, g.offsets, g.starts) for g in groups]
        return found.denied == known.denied and present == expected


async def _unless_failing(check: Awaitable[bool]) -> bool:
    try:
        return await check
    except ClientError:  # The cycle waits for the cluster, or reports the error.
        return False


async def _revision(client: Client) -> int | None:
    """Return the end of the metadata log, or None if this user may not ask for it, or if the
    cluster is Kafka, whose log grows without any change."""
    try:
        await client.version(client.routes.in_turn()[0], wire.ApiKey.IMPORT_BATCHES)
        quorum = await cluster.describe_quorum(
            client, timeout_s=min(client.timeout_s, CONTROLLER_S)
        )
        parts = [part for topic in quorum.topics for part in topic.partitions]
        if quorum.error_code or len(parts) != 1 or parts[0].error_code:
            raise ClientError.of(quorum.error_code or ErrorCode.NOT_CONTROLLER)
    except ClientError as error:
        if error.code not in _CANNOT_ASK:
            raise
        return None
    return parts[0].high_watermark


def _by_leader(topics: list[SourceTopic], leaders: list[Address | None]) -> dict[Address, Led]:
    found: dict[Address, Led] = {}
    left = iter(leaders)
    for topic in topics:
        numbers: dict[Address, list[int]] = {}
        for number in range(len(topic.partitions)):
            if leader := next(left):
                numbers.setdefault(leader, []).append(number)
        for leader, own in numbers.items():
            found.setdefault(leader, []).append((topic, own))
    return found


async def _has_same_delay_states(client: Client, known: ClusterDescription) -> bool:
    expected = {
        TopicPartition(topic.name, number): state.data if state and not state.may_repeat else None
        for topic in known.topics
        for number, state in enumerate(topic.delay_states)
    }
    return not expected or await delays.export_state(client, list(expected)) == expected
