"""Lists, describes and deletes groups."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from enum import StrEnum
from functools import partial
from typing import Any, Final, NamedTuple

from partitions.clients.kafka import batches, coordinators
from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import UNDECIDED, ClientError, results
from partitions.clients.kafka.routing import CoordinatorDestination, TopicPartition
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.addresses import Address

_TOPIC: Final = "__consumer_offsets"
_GROUPS_AT_ONCE: Final = 100
_OTHER_KIND: Final = (ErrorCode.GROUP_ID_NOT_FOUND, ErrorCode.UNSUPPORTED_VERSION)


class GroupProtocol(StrEnum):
    """Lists the kinds of groups by their members' protocol, in the order that `describe` tries
    them."""

    CONSUMER = "Consumer"
    CLASSIC = "Classic"
    SHARE = "Share"
    STREAMS = "Streams"


class ListedGroupSummary(NamedTuple):
    """Holds one group of a ListGroups response."""

    group: str
    state: str
    type: str
    """The value of a `GroupProtocol`, or a type that only a later release knows."""
    simple: bool
    """A simple group only stores committed offsets, and has never had members."""


class DescribedMember(NamedTuple):
    """Describes a member of a group, and the partitions that are assigned to it."""

    id: str
    instance_id: str | None
    client_id: str
    host: str
    assignment: list[TopicPartition]
    topics: Sequence[str] = ()
    """The member has subscribed to these topics by name, and to others by the regex `pattern`."""
    pattern: str = ""


class DescribedGroup(NamedTuple):
    """Describes a group of any kind, as its coordinator reports it."""

    name: str
    kind: GroupProtocol
    state: str
    assignor: str
    members: list[DescribedMember]
    streams: wire.streams_group_describe.DescribedGroup | None = None
    """The topology and tasks of a streams group; None for other kinds."""
    coordinator: int = -1
    simple: bool = False
    """A simple group only stores committed offsets, and has never had members."""

    @property
    def subtopologies(self) -> list[wire.streams_group_describe.Subtopology]:
        """Return the subtopologies of a streams group, or an empty list for other kinds."""
        topology = None if self.streams is None else self.streams.topology
        return [] if topology is None else list(topology.subtopologies or ())

    @property
    def source_topics(self) -> set[str]:
        """Return the input topics of a streams application, without its internal topics."""
        return {topic for part in self.subtopologies for topic in part.source_topics}


async def list_groups(client: Client) -> tuple[list[ListedGroupSummary], dict[int, ClientError]]:
    """Return all groups that the client may see, sorted by name, and the errors by broker id.

    Each broker is asked once. Groups of a broker that fails may be missing from the list. So are
    those without a coordinator, whose error has the key `coordinators.NO_LEADER`.
    """
    await client.brokers()  # An unreachable cluster is an error, and no partial list.
    leaderless = await coordinators.wait_for_leaders(client, _TOPIC)
    found, failures = await groups_of_brokers(client, client.routes.brokers)
    return found, failures or leaderless


async def list_all_groups(
    client: Client, metadata: wire.metadata.MetadataResponse | None = None
) -> list[ListedGroupSummary]:
    """Return the groups like `list_groups`, but raise ClientError if some may be missing.

    A failed broker does not matter if `metadata`, which is of all topics, shows that it is no
    coordinator.
    """
    if metadata is None:
        metadata = await client.metadata()
    addresses = {each.node_id: Address(each.host, each.port) for each in metadata.brokers}
    found, failures = await groups_of_brokers(client, addresses)
    leaders = await coordinators.leaders(client, metadata, _TOPIC) or []
    for node, error in (failures | coordinators.leaderless(leaders, _TOPIC)).items():
        if node in leaders or (not leaders and await coordinators.may_exist(client, _TOPIC)):
            raise error
    return found


async def groups_of_brokers(
    client: Client, addresses: Mapping[int, Address]
) -> tuple[list[ListedGroupSummary], dict[int, ClientError]]:
    """Ask each broker once for its groups, and return them with the errors by broker id.

    With its error, a broker may still list the groups of its working coordinators.
    """
    request = wire.list_groups.ListGroupsRequest()
    asked = {
        node: client.send(address, request, version=range(4, 6))
        for node, address in sorted(addresses.items())
    }
    found, failures = dict[str, ListedGroupSummary](), {}
    for node, response in (await client.gather(asked)).items():
        if isinstance(response, ClientError):
            failures[node] = response
            continue
        found |= {each.group_id: _listed(each) for each in response.groups}
        if response.error_code:
            text = "the broker's groups are not available"
            failures[node] = ClientError.of(response.error_code, text, addresses[node])
    return sorted(found.values()), failures


def _listed(group: wire.list_groups.ListedGroup) -> ListedGroupSummary:
    kind = group.group_type.capitalize() or GroupProtocol.CLASSIC.value
    simple = kind == GroupProtocol.CLASSIC and not group.protocol_type
    return ListedGroupSummary(group.group_id, group.group_state, kind, simple)


async def describe(
    client: Client, name: str, kinds: Iterable[GroupProtocol] = GroupProtocol
) -> DescribedGroup | None:
    """Describe a group by trying the request of each kind in turn. Return None if none finds it."""
    return results(await describe_all(client, [name], kinds))[name]


async def describe_all(
    client: Client, names: Iterable[str], kinds: Iterable[GroupProtocol] = GroupProtocol
) -> dict[str, DescribedGroup | ClientError | None]:
    """Describe groups as `describe` does, with many in each request."""
    found: dict[str, DescribedGroup | ClientError | None] = dict.fromkeys(names)
    for kind in kinds:
        # Only a classic group may have an empty name.
        left = [n for n, x in found.items() if x is None and (n or kind is GroupProtocol.CLASSIC)]
        answers = await client.per_coordinator(left, partial(_of_kind, client, kind))
        for name, answer in answers.items():
            if isinstance(answer, ClientError):
                found[name] = None if answer.code in _OTHER_KIND else answer
            elif answer.state != "Dead":  # how old versions say that there is none
                found[name] = answer
    return found


async def _of_kind(
    client: Client, kind: GroupProtocol, coordinator: Address, names: list[str]
) -> dict[str, DescribedGroup | ClientError]:
    """Ask a coordinator for those of its groups that are of one kind."""
    request_for, described = _DESCRIBE[kind]
    node = (await client.look_up(CoordinatorDestination(names[0]))).node

    async def ask(some: list[str]) -> dict[str, DescribedGroup | ClientError]:
        request = request_for(some)
        return {
            each.group_id: (
                ClientError.of(
                    each.error_code, each.error_message, coordinator, api=request.API_KEY
                )
                if each.error_code
                else described(each)._replace(coordinator=node)
            )
            for each in (await client.send(coordinator, request)).groups
        }

    return await batches.send_once(names, ask, size=_GROUPS_AT_ONCE)


async def describe_listed(
    client: Client, listed: Iterable[ListedGroupSummary]
) -> dict[str, DescribedGroup | ClientError]:
    """Describe the listed groups well enough to compute their lag. Empty groups need no request."""
    kinds = {kind.value: kind for kind in GroupProtocol}

    async def one(each: ListedGroupSummary) -> DescribedGroup:
        kind = kinds.get(each.type, GroupProtocol.CLASSIC)
        found = None if each.state == "Empty" else await describe(client, each.group, [kind])
        return found or DescribedGroup(each.group, kind, each.state, "", [], simple=each.simple)

    return await client.gather({each.group: one(each) for each in listed})


def _consumer(found: wire.consumer_group_describe.DescribedGroup) -> DescribedGroup:
    members = [
        DescribedMember(
            m.member_id,
            m.instance_id,
            m.client_id,
            m.client_host,
            _assigned(m.assignment),
            m.subscribed_topic_names,
            m.subscribed_topic_regex or "",
        )
        for m in found.members
    ]
    return DescribedGroup(
        found.group_id, GroupProtocol.CONSUMER, found.group_state, found.assignor_name, members
    )


def _share(found: wire.share_group_describe.DescribedGroup) -> DescribedGroup:
    members = [
        DescribedMember(
            m.member_id,
            None,
            m.client_id,
            m.client_host,
            _assigned(m.assignment),
            m.subscribed_topic_names,
        )
        for m in found.members
    ]
    return DescribedGroup(
        found.group_id, GroupProtocol.SHARE, found.group_state, found.assignor_name, members
    )


def _assigned(
    assignment: wire.consumer_group_describe.Assignment | wire.share_group_describe.Assignment,
) -> list[TopicPartition]:
    topics = assignment.topic_partitions
    return [TopicPartition(each.topic_name, n) for each in topics for n in each.partitions]


def _classic(found: wire.describe_groups.DescribedGroup) -> DescribedGroup:
    members = []
    for m in found.members:
        is_consumer = found.protocol_type == "consumer"
        assigned = _decoded(m.member_assignment) if is_consumer else []
        topics = _subscribed(m.member_metadata) if is_consumer else ()
        members.append(
            DescribedMember(
                m.member_id, m.group_instance_id, m.client_id, m.client_host, assigned, topics
            )
        )
    state, is_simple = found.group_state, not found.protocol_type
    return DescribedGroup(
        found.group_id, GroupProtocol.CLASSIC, state, found.protocol_data, members, simple=is_simple
    )


def _decoded(assignment: bytes) -> list[TopicPartition]:
    """Decode a classic member's assignment, or return no partitions if it is malformed.

    The group's leader wrote these bytes, so they may be anything. They begin with a version, and
    all versions continue with the same fields.
    """
    try:
        layout = wire.consumer_protocol_assignment.ConsumerProtocolAssignment
        topics = wire.decode_data(layout, 0, assignment[2:]).assigned_partitions
    except wire.MalformedFrame:
        return []
    return [TopicPartition(each.topic, n) for each in topics for n in each.partitions]


def _subscribed(metadata: bytes) -> Sequence[str]:
    """Decode the topics that a classic member subscribes to, or return none if that fails.

    The member wrote these bytes, so they may be anything. They are empty during a rebalance.
    """
    try:
        layout = wire.consumer_protocol_subscription.ConsumerProtocolSubscription
        return wire.decode_data(layout, 0, metadata[2:]).topics
    except wire.MalformedFrame:
        return ()


def _streams(found: wire.streams_group_describe.DescribedGroup) -> DescribedGroup:
    group = DescribedGroup(found.group_id, GroupProtocol.STREAMS, found.group_state, "", [], found)
    sources = {part.subtopology_id: sources_of(part) for part in group.subtopologies}
    for m in found.members:
        assigned = [
            TopicPartition(topic, number)
            for tasks in m.assignment.active_tasks
            for topic in sources.get(tasks.subtopology_id, ())
            for number in tasks.partitions
        ]
        group.members.append(
            DescribedMember(m.member_id, m.instance_id, m.client_id, m.client_host, assigned)
        )
    return group


def sources_of(part: wire.streams_group_describe.Subtopology) -> list[str]:
    """Return the topics that the tasks of a subtopology read, including repartition topics."""
    return [*part.source_topics, *[topic.name for topic in part.repartition_source_topics]]


_DESCRIBE: Final[
    Mapping[
        GroupProtocol,
        tuple[Callable[[list[str]], wire.Request[Any]], Callable[[Any], DescribedGroup]],
    ]
] = {
    GroupProtocol.CONSUMER: (
        lambda names: wire.consumer_group_describe.ConsumerGroupDescribeRequest(group_ids=names),
        _consumer,
    ),
    GroupProtocol.CLASSIC: (
        lambda names: wire.describe_groups.DescribeGroupsRequest(groups=names),
        _classic,
    ),
    GroupProtocol.SHARE: (
        lambda names: wire.share_group_describe.ShareGroupDescribeRequest(group_ids=names),
        _share,
    ),
    GroupProtocol.STREAMS: (
        lambda names: wire.streams_group_describe.StreamsGroupDescribeRequest(group_ids=names),
        _streams,
    ),
}
"""For each kind, the functions that build the request, and that read one group of the response."""


async def delete(client: Client, names: Iterable[str]) -> dict[str, ClientError | None]:
    """Delete empty groups with their offsets, and return each group's error, or None for
    success."""
    maybe_deleted: set[str] = set()

    async def ask(coordinator: Address, own: list[str]) -> dict[str, ClientError | None]:
        request = wire.delete_groups.DeleteGroupsRequest(groups_names=own)
        try:
            response = await client.send(coordinator, request)
        except ClientError as error:
            maybe_deleted.update(own if error.unknown else ())
            raise
        found: dict[str, ClientError | None] = {}
        for each in response.results:
            code, name = each.error_code, each.group_id
            if code in UNDECIDED:
                maybe_deleted.add(name)
            # After an attempt with an unknown outcome, "not found" means that it has succeeded.
            if not code or (code == ErrorCode.GROUP_ID_NOT_FOUND and name in maybe_deleted):
                found[name] = None
            else:
                refusal = ClientError.of(code, each.error_message, coordinator, api=request.API_KEY)
                found[name] = refusal
                refusal.unknown = name in maybe_deleted
        return found

    return await client.per_coordinator(names, ask)
