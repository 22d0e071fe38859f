"""Reads everything that a cluster has except its records, through Kafka's protocol."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from hashlib import sha256
from typing import Any, Final, NamedTuple

from msgspec.structs import replace

from metadata.cluster.acls import AclFilter
from metadata.cluster.settings import TOPIC_CONFIGS, ConfigSource
from metadata.cluster.settings.consistency import DEAD_LETTERS
from metadata.cluster.settings.delays import DELAY_TARGET
from metadata.cluster.settings.kinds import CopyPolicy, kind_of
from partitions.clients.copy.cluster import delay_topics
from partitions.clients.copy.cluster.commit_bounds import Ends, latest_offsets
from partitions.clients.copy.cluster.current_broker import (
    CurrentBroker,
    all_metadata,
    latest_metadata,
)
from partitions.clients.copy.cluster.registry_topic import RegistryFinder
from partitions.clients.copy.model import (
    DOUBT,
    JOURNAL,
    NOT_READ,
    AclBinding,
    ClusterDescription,
    CopiedGroup,
    CopiedOffset,
    CopiedUser,
    CopySubject,
    OffsetSpan,
    Quota,
    SourceTopic,
    TopicSelection,
    missing_groups_fault,
    pages,
)
from partitions.clients.copy.phases import Phase, for_each
from partitions.clients.kafka import (
    ANY,
    Address,
    Client,
    ClientError,
    TopicPartition,
    configs,
    delays,
    offsets,
    queues,
    results,
)
from partitions.clients.kafka import users as credentials
from partitions.clients.kafka.acls import describe_request
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.kafka.groups import descriptions, progress, starts
from partitions.clients.kafka.pipeline import IN_FLIGHT_MAX
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import CONSUMER_OFFSETS

Listed = wire.metadata.MetadataResponseTopic
Entries = Mapping[str, wire.describe_configs.DescribeConfigsResourceResult]
ReadWatermarks = Callable[[wire.metadata.MetadataResponse, list[TopicPartition]], Awaitable[Ends]]
"""A function of this type gets the cluster's metadata, and returns partitions' high watermarks."""
Settle = Callable[[Ends, Ends], Awaitable[Ends]]
"""A function of this type gets the high watermarks and the last stable offsets. It may wait for
open transactions, and returns the offsets up to which to copy."""

NO_ACLS: Final = NOT_READ[CopySubject.ACL]
HIDDEN_GROUPS: Final = (
    "groups may be hidden from this user, and their offsets are not copied: it needs DESCRIBE on "
    "all groups"
)
HIDDEN_TOPICS: Final = (
    "topics may be hidden from this user, and those are not copied: to be sure, it needs DESCRIBE "
    "on all topics and on the cluster"
)
"""NO_ACLS, HIDDEN_GROUPS and HIDDEN_TOPICS warn that the user's permissions may keep parts of the
source from being copied. They appear in `ClusterDescription.omitted`."""
NO_SUPER_USER: Final = "only a super user can export them"
BRIEF_RETRY_S: Final = 0.25
"""Once a coordinator has not answered within the timeout, requests about groups are only retried
for this long. Otherwise each of them would hold back the records for a whole timeout."""
ANY_NAME: Final = "quorate-copy-any-name"
"""No ACL is expected to name this topic or group, so a request for it shows what the user may do by
default."""
_TOPIC_RESOURCE: Final = 2
_GROUPS_PER_STEP: Final = 1000
_PAGES_AT_ONCE: Final = 4
_SECRET: Final = "the secret setting"
_NO_EXPORT: Final = "the cluster cannot export them"
"""Like _SECRET, words in the messages about what a backup could not include. Backups store only the
messages, and `cannot_be_exported` recognizes them by these words, so they must not change."""
_DENIED: Final = (ErrorCode.CLUSTER_AUTHORIZATION_FAILED, ErrorCode.GROUP_AUTHORIZATION_FAILED)
_ABSENT: Final = (ErrorCode.SECURITY_DISABLED, ErrorCode.UNSUPPORTED_VERSION)


def id_of(topic: Listed) -> str:
    """Return a topic's id in hex. Kafka before 2.8 has no topic ids, so there a hash of the name is
    used."""
    if any(topic.topic_id):
        return topic.topic_id.hex()
    return sha256((topic.name or "").encode()).hexdigest()[:32]


async def describe_cluster(
    client: Client,
    wanted: Callable[[str], bool],
    *,
    with_users: bool,
    broker: CurrentBroker | None = None,
    finder: RegistryFinder | None = None,
    known: Iterable[CopiedGroup] = (),
    saved: Iterable[CopiedGroup] = (),
    waits_for_groups: bool = True,
    phase: Phase | None = None,
    role: str = "source",
    read_watermarks: ReadWatermarks | None = None,
    settle: Settle | None = None,
) -> ClusterDescription:
    """Describe the cluster's current state, with the topics that `wanted` selects.

    A caller that describes repeatedly should reuse one `finder`, and pass the groups of the last
    description as `known`. If that had missing groups or was doubted, it need not wait again.
    For `saved`, see `group_positions`. `broker` is chosen anew, and serves for further reads.
    `role` is the word for the cluster in the names of the steps in `phase`.
    """
    phase, logs_in = phase or Phase(), client.logs_in
    phase.begin(f"reading the {role}'s groups")
    broker = broker or CurrentBroker(client)
    broker.forget()
    client = broker.client
    # The order matters: group offsets and delay states, then the partitions' end offsets, and the
    # end of the schemas last. Each then only refers to data that lies within the ends which are
    # read after it.
    before, positions, denied, missing, _, begun = await group_positions(
        client,
        known,
        broker=broker,
        saved=saved,
        waits=waits_for_groups,
        phase=phase,
        with_starts=True,
    )
    phase.begin(f"reading the {role}'s topics")
    registry = await (finder or RegistryFinder(client)).name(before)

    def is_chosen(name: str) -> bool:
        if name == registry and isinstance(wanted, TopicSelection):
            return not wanted.excludes(name)
        return wanted(name)

    listed = topics_of(before, lambda name: name != registry and is_chosen(name))
    phase.total = len(listed)
    entries = await _topic_settings(client, listed, phase)
    phase.begin(f"reading the offsets of the {role}'s {len(listed):,} topics")
    waiting = {n: listed[n] for n, own in entries.items() if delay_target(own)}
    states = await delays.export_state(client, _partitions_of(waiting))
    taken_ms = client.network.wall_ms()
    if read_watermarks is None:
        watermarks = await latest_offsets(client, _partitions_of(listed))
    else:
        watermarks = await read_watermarks(before, _partitions_of(listed))
    spans = await _spans(client, listed, partial(settle, watermarks) if settle else None)
    positions = await _with_later_lags(client, positions, watermarks)
    after = await all_metadata(client)
    schemas = topics_of(after, lambda name: name == registry and is_chosen(name))
    spans |= await _spans(client, schemas)
    entries |= await _topic_settings(client, schemas)
    # Offsets are requested by topic name. If a topic's id has changed meanwhile, they may belong to
    # its successor, so the topic is left out.
    ids = {id_of(topic) for topic in after.topics}
    listed = schemas | {name: topic for name, topic in listed.items() if id_of(topic) in ids}
    topics = [_topic(listed[n], entries[n], spans, watermarks) for n in listed if entries.get(n)]
    found = ClusterDescription(
        cluster_id=after.cluster_id or "unknown",
        taken_ms=taken_ms,
        topics=await delay_topics.with_states(client, topics, states, ids),
        groups=groups_in(positions, watermarks, topics, begun),
        omitted=denied,
        denied=denied,
        left_out=list(topics_of(after, lambda name: not is_chosen(name))),
        unreadable=[name for name in listed if name not in entries],
        missing_groups=missing,
        registry=registry,
        has_logins=logs_in,
    )
    phase.begin(f"reading the {role}'s settings, users, ACLs and quotas")
    found = await with_entries(client, found, with_users=with_users)
    found = await _with_hidden(client, found, wanted, sees_groups=bool(positions))
    # This comes last, because each read may have passed to another broker.
    if broker.is_doubted:
        omitted, denied = [*found.omitted, str(DOUBT)], [*found.denied, str(DOUBT)]
        return replace(found, omitted=omitted, denied=denied, is_doubted=True)
    return found


async def with_entries(
    client: Client, found: ClusterDescription, *, with_users: bool
) -> ClusterDescription:
    """Read the cluster's current settings, ACLs, quotas and users, and return the description
    `found` with these filled in."""
    said: dict[CopySubject, list[str]] = {subject: [] for subject in CopySubject}
    reads: dict[CopySubject, Awaitable[Any]] = {
        CopySubject.SETTING: cluster_settings(client),
        CopySubject.USER: _users(client, said[CopySubject.USER], with_users),
        CopySubject.ACL: list_acls(client),
        CopySubject.QUOTA: quotas(client),
        CopySubject.GROUP_SETTING: group_settings(client),
    }
    works = {key: _optional(work, NOT_READ[key], said[key]) for key, work in reads.items()}
    read = results(await client.gather(works))
    settings = read[CopySubject.SETTING] or {}
    secrets = [key for key, value in settings.items() if value is None]
    said[CopySubject.SETTING] += [f"{_SECRET} {key} cannot be read" for key in secrets]
    omitted = [*found.omitted, *[text for subject in reads for text in said[subject]]]
    groups = {
        each.name: replace(each, settings={})
        for each in found.groups
        if each.offsets or each.starts
    }
    for name, own in (read[CopySubject.GROUP_SETTING] or {}).items():
        groups[name] = replace(groups.get(name, CopiedGroup(name)), settings=own)
    groups |= await _with_queue_topics(client, groups, found.topics)
    return replace(
        found,
        groups=[groups[name] for name in sorted(groups)],
        acls=read[CopySubject.ACL] or [],
        has_authorizer=read[CopySubject.ACL] is not None or NO_ACLS in omitted,
        quotas=read[CopySubject.QUOTA] or [],
        settings={key: value for key, value in settings.items() if value is not None},
        users=read[CopySubject.USER] or [],
        omitted=list(dict.fromkeys(omitted)),
        unseen=[subject for subject in reads if read[subject] is None],
    )


async def _with_queue_topics(
    client: Client, groups: Mapping[str, CopiedGroup], topics: Sequence[SourceTopic]
) -> dict[str, CopiedGroup]:
    """Return the groups that have a dead-letter topic, each with its topics among `topics`."""
    names = [name for name, group in groups.items() if group.settings.get(DEAD_LETTERS)]
    recorded = await queues.recorded(client, names)
    ids = {topic.name: topic.id for topic in topics}
    copied, found = set(ids.values()), {}
    for name in names:
        group = replace(groups[name], queue_topics=None)
        if name in recorded:
            own = {topic_id.hex() for topic_id in recorded[name].values()}
            group = replace(group, queue_topics=sorted(own & copied))
        found[name] = replace(group, queue_topics=group.topics_of_queue(ids))
    return found


async def _with_hidden(
    client: Client, found: ClusterDescription, wanted: Callable[[str], bool], *, sees_groups: bool
) -> ClusterDescription:
    """Return the cluster description `found`, with warnings added if ACLs may have hidden topics or
    groups from the client's user.

    Brokers list all groups for a user who may describe the cluster, which is also the permission to
    read the ACLs.
    """
    is_restricted = NO_ACLS in found.omitted
    if is_restricted or await _hide_topics(client, found.acls, wanted):
        found = replace(found, omitted=[HIDDEN_TOPICS, *found.omitted])
    if found.missing_groups is not None:  # The request below might wait for their coordinator.
        return found
    if is_restricted and await _optional(progress.positions(client, ANY_NAME), "", []) is None:
        denied = found.denied if sees_groups else [*found.denied, HIDDEN_GROUPS]
        found = replace(found, omitted=[*found.omitted, HIDDEN_GROUPS], denied=denied)
    return found


async def _optional[T](work: Awaitable[T], denial: str, omitted: list[str]) -> T | None:
    """Await a request, and return None if the cluster lacks the feature or denies access. The text
    `denial` is then added to `omitted`."""
    try:
        return await work
    except ClientError as error:
        if error.code in _DENIED:
            omitted.append(denial)
        elif error.code not in _ABSENT:
            raise
        return None


# --- topics


async def hidden(client: Client, names: Iterable[str]) -> list[str]:
    """Return the topics among `names` that this user may not describe, whether or not they
    exist."""
    denied = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    answers = await for_each(client, pages(sorted(names)), client.metadata, at_once=_PAGES_AT_ONCE)
    return [t.name for each in answers for t in each.topics if t.name and t.error_code == denied]


async def _hide_topics(
    client: Client, given: list[AclBinding], wanted: Callable[[str], bool]
) -> bool:
    """Return whether ACLs hide any wanted topic from this user.

    Brokers silently omit hidden topics from listings, but refuse a request by name. So this
    requests the names and prefixes in the ACLs, and one name that has no ACL.
    """
    return bool(given and await hidden(client, {ANY_NAME, *filter(wanted, topics_in(given))}))


def topics_in(acls: Iterable[AclBinding]) -> set[str]:
    """Return the names and prefixes of topics that these ACLs have."""
    return {acl.resource_name for acl in acls if acl.resource_type == _TOPIC_RESOURCE} - {"*"}


async def describe_topics(client: Client, wanted: Callable[[str], bool]) -> list[SourceTopic]:
    """Describe only the settings and offset ranges of the topics that `wanted` selects."""
    listed = topics_of(await latest_metadata(client), wanted)
    entries, spans = await _topic_settings(client, listed), await _spans(client, listed)
    return [_topic(listed[n], entries[n], spans, {}) for n in listed if entries.get(n)]


def topics_of(
    metadata: wire.metadata.MetadataResponse, wanted: Callable[[str], bool]
) -> dict[str, Listed]:
    """Return the topics that can be copied and that `wanted` selects, by name."""
    found = {
        topic.name: topic
        for topic in metadata.topics
        if topic.name
        and topic.name != JOURNAL
        and not topic.is_internal
        and kind_of(topic.name, {}).copy is not CopyPolicy.LEFT_OUT
    }
    return {name: found[name] for name in sorted(found) if wanted(name)}


def _partitions_of(topics: Mapping[str, Listed]) -> list[TopicPartition]:
    return [TopicPartition(n, p.partition_index) for n, t in topics.items() for p in t.partitions]


async def _spans(
    client: Client,
    topics: Mapping[str, Listed],
    settle: Callable[[Ends], Awaitable[Ends]] | None = None,
) -> dict[TopicPartition, OffsetSpan]:
    known = await latest_offsets(client, _partitions_of(topics), committed=True)
    if settle is not None:
        known = await settle(known)
    starts = await offsets.list_offsets(client, dict.fromkeys(known, offsets.EARLIEST))
    return {
        partition: OffsetSpan(start.offset, max(start.offset, known[partition]))
        for partition, start in starts.items()
        if not isinstance(start, ClientError)
    }


def _topic(
    listed: Listed,
    entries: Entries,
    spans: Mapping[TopicPartition, OffsetSpan],
    watermarks: Mapping[TopicPartition, int],
) -> SourceTopic:
    name, own = listed.name or "", values_of(entries, ConfigSource.DYNAMIC_TOPIC)
    partitions = [TopicPartition(name, number) for number in range(len(listed.partitions))]
    return SourceTopic(
        id=id_of(listed),
        name=name,
        # A partition that is moving has its old and its new replicas.
        replication_factor=min([len(part.replica_nodes) for part in listed.partitions], default=1),
        settings=own,
        inherited={k: e.value for k, e in entries.items() if e.value is not None and k not in own},
        partitions=[spans.get(topic_partition) for topic_partition in partitions],
        watermarks={
            topic_partition.partition: watermarks[topic_partition]
            for topic_partition in partitions
            if topic_partition in spans
            and watermarks.get(topic_partition, 0) > spans[topic_partition].end
        },
    )


# --- settings


async def described(
    client: Client, kind: ConfigOwnerType, names: Iterable[str], phase: Phase | None = None
) -> dict[str, Entries]:
    """Return all settings of the named resources, by name.

    A topic that does not exist has no entries. A topic whose settings this user may not read is
    left out.
    """
    found: dict[str, Entries] = {}
    denied = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    accept, schema = [ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, denied], wire.describe_configs

    async def read(some: list[str]) -> dict[str, Entries]:
        resources = [
            schema.DescribeConfigsResource(
                resource_type=kind, resource_name=name, configuration_keys=None
            )
            for name in some
        ]
        request = schema.DescribeConfigsRequest(resources=resources)
        response = await client.request(ANY, request, accept=accept)
        if phase is not None:
            phase.advance(len(some))
        return {
            result.resource_name: {each.name: each for each in result.configs}
            for result in response.results
            if result.error_code != denied
        }

    for page in await for_each(client, pages(names), read, at_once=_PAGES_AT_ONCE):
        found |= page
    if kind is ConfigOwnerType.TOPIC and (unknown := [n for n in found if not found[n]]):
        if any(topic.name in unknown for topic in (await latest_metadata(client)).topics):
            client.routes.rotate()
            raise ClientError.of(
                ErrorCode.LEADER_NOT_AVAILABLE,
                f"not all brokers know the new topic {unknown[0]} yet",
            )
    return found


async def _topic_settings(
    client: Client, topics: Mapping[str, Listed], phase: Phase | None = None
) -> dict[str, Entries]:
    async def attempt() -> dict[str, Entries]:
        if phase is not None:
            phase.done = 0
        return await described(client, ConfigOwnerType.TOPIC, topics, phase)

    return await client.retrying(attempt)


def delay_target(entries: Entries) -> str:
    """Return the target of a delay topic with these settings, or an empty string for any other
    topic."""
    return (entries[DELAY_TARGET].value or "") if DELAY_TARGET in entries else ""


def values_of(entries: Entries, source: ConfigSource) -> dict[str, str]:
    """Return the values of the settings that come from `source`. For DYNAMIC_TOPIC, that includes
    the read-only settings in which quorate keeps a topic's state."""
    of_topic = source is ConfigSource.DYNAMIC_TOPIC
    return {
        key: entry.value
        for key, entry in entries.items()
        if entry.value is not None
        and (entry.config_source == source or (of_topic and _is_state(entry)))
    }


def _is_state(entry: wire.describe_configs.DescribeConfigsResourceResult) -> bool:
    """Return whether a topic setting is one of the read-only settings in which quorate keeps a
    topic's state.

    The response's `read_only` flag alone does not show that, because other vendors' brokers set it
    on ordinary defaults.
    """
    return entry.read_only and entry.name in TOPIC_CONFIGS and TOPIC_CONFIGS[entry.name].read_only


async def cluster_settings(client: Client) -> dict[str, str | None]:
    """Return the cluster-wide dynamic broker settings. The value of a secret is None."""
    entries = (await configs.describe(client, ConfigOwnerType.BROKER, [""])).get("", {})
    source = ConfigSource.DYNAMIC_DEFAULT_BROKER
    return {key: entry.value for key, entry in entries.items() if entry.config_source == source}


# --- groups

_Positions = dict[tuple[str, bool], dict[TopicPartition, progress.GroupPosition]]
"""Maps (group name, whether it is a share group) to the group's position in each partition."""
_Listing = tuple[wire.metadata.MetadataResponse, list[descriptions.ListedGroupSummary], bool]
"""The cluster's metadata, the groups that are listed after it, and whether those are all."""


class GroupPositions(NamedTuple):
    """The committed offsets of all consumer groups of a cluster, and the start offsets of its share
    groups."""

    metadata: wire.metadata.MetadataResponse
    """The cluster's metadata as it was just before the groups' offsets were read."""
    positions: _Positions
    denied: list[str]
    """A message for each group whose offsets this user may not read, and one about `missing`."""
    missing: list[str] | None
    """See `ClusterDescription.missing_groups`."""
    is_doubted: bool
    """See `ClusterDescription.is_doubted`."""
    begun: dict[str, starts.GroupStarts]
    """The starts of the consumer groups, if they were asked for."""

    def complete(self) -> _Positions:
        """Return the positions, or raise a retriable ClientError if a coordinator's are missing."""
        if self.missing is not None:
            text = missing_groups_fault(self.missing).text
            raise ClientError.of(ErrorCode.COORDINATOR_NOT_AVAILABLE, text)
        return self.positions


async def group_positions(
    client: Client,
    known: Iterable[CopiedGroup] = (),
    stable_in: Sequence[TopicPartition] = (),
    *,
    broker: CurrentBroker | None = None,
    saved: Iterable[CopiedGroup] = (),
    waits: bool = True,
    listing: _Listing | None = None,
    phase: Phase | None = None,
    with_starts: bool = False,
) -> GroupPositions:
    """Read the offsets of all groups whose coordinators answer, as `positions_by_name` does. With
    `waits`, the coordinators have the client's timeout for that.

    The `known` groups are requested even if they are not listed, because Kafka lists only some
    groups while its coordinators start, and reports no error. So are the `saved` groups of an
    earlier process, but without a message if that is denied: a deleted group's ACLs often go too.
    """
    broker = broker or CurrentBroker(client)
    client = broker.client
    brief = client.retrying_briefly(BRIEF_RETRY_S)
    before, listed, is_complete = listing or await _listed_groups(
        broker, client if waits else brief
    )
    seen = {group.name: group.is_share for group in known if group.offsets or group.starts}
    seen |= {each.group: each.type == descriptions.GroupProtocol.SHARE for each in listed}
    kinds = {group.name: group.is_share for group in saved if group.offsets} | seen
    found: _Positions = {}
    begun: dict[str, starts.GroupStarts] = {}
    denied: list[str] = []
    missing: list[str] = []
    phase = phase or Phase()
    phase.total = len(kinds)
    consumer_groups = [key for key in kinds.items() if not key[1]]
    share_groups = [key for key in kinds.items() if key[1]]
    for some in [*pages(consumer_groups, _GROUPS_PER_STEP), *pages(share_groups, IN_FLIGHT_MAX)]:
        asking = client if waits and is_complete else brief
        answers = await _positions_of_all(asking, some, stable_in)
        names = [key[0] for key, own in answers.items() if isinstance(own, dict) and not key[1]]
        for name, said in (await starts.of_all(asking, names if with_starts else ())).items():
            if isinstance(said, ClientError):
                answers[name, False] = said
            elif said:
                begun[name] = said
        for key, own in answers.items():
            if not isinstance(own, ClientError):
                if own:
                    found[key] = own
            elif own.code in _DENIED:
                if key[0] in seen:
                    denied.append(
                        f"this user may not read the group {key[0]}: it needs DESCRIBE on it"
                    )
            elif own.retriable:
                missing.append(key[0])
                is_complete = False
            elif own.code not in (*_ABSENT, ErrorCode.GROUP_ID_NOT_FOUND):
                raise own
        phase.advance(len(some))
    if is_complete:
        return GroupPositions(before, found, sorted(denied), None, broker.is_doubted, begun)
    denied.append(str(missing_groups_fault(missing)))
    return GroupPositions(before, found, sorted(denied), sorted(missing), broker.is_doubted, begun)


async def _positions_of_all(
    client: Client, groups: list[tuple[str, bool]], stable_in: Sequence[TopicPartition]
) -> dict[tuple[str, bool], dict[TopicPartition, progress.GroupPosition] | ClientError]:
    """Read the offsets of groups of one kind, in shared requests where one step is enough."""
    if stable_in or any(is_share for _, is_share in groups):
        works = {key: positions_by_name(client, *key, stable_in) for key in groups}
        return await client.gather(works)
    kinds = {name: descriptions.GroupProtocol.CLASSIC for name, _ in groups}
    found = await progress.positions_of_all(client, kinds)
    return {(name, False): own for name, own in found.items()}


async def positions_by_name(
    client: Client, group: str, is_share: bool, stable_in: Sequence[TopicPartition] = ()
) -> dict[TopicPartition, progress.GroupPosition]:
    """Fetch one group's offsets from its coordinator. A deleted group has none.

    Unlike a listing, this is reliable: a coordinator that is not ready returns an error. In the
    partitions `stable_in`, it first waits, up to the client's timeout, for offsets in transactions.
    """
    try:
        if is_share:
            return await _start_offsets(client, group)
        if stable_in:
            with suppress(ClientError):
                await offsets.committed(client, group, stable_in, stable=True)
        return await progress.positions(client, group)
    except ClientError as error:
        if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
            raise
        return {}


async def _start_offsets(
    client: Client, group: str
) -> dict[TopicPartition, progress.GroupPosition]:
    """Return a share group's start offsets, or the partition's end where its lag is 0.

    Kafka stores the start offset one acknowledgement late, so it stays behind in a drained queue. A
    lag of 0 only covers an end that was read before it, so the lag is read again after the end.
    """
    read = partial(progress.positions, client, group, descriptions.GroupProtocol.SHARE)
    found = await read()
    drained = {partition: offsets.LATEST for partition, at in found.items() if at.lag == 0}
    ends = {
        partition: end.offset
        for partition, end in (await offsets.list_offsets(client, drained, committed=True)).items()
        if not isinstance(end, ClientError) and end.offset > found[partition].offset
    }
    return {
        partition: at._replace(offset=max(at.offset, ends.get(partition, 0))) if at.lag == 0 else at
        for partition, at in (await read() if ends else found).items()
    }


async def _listed_groups(broker: CurrentBroker, retrying: Client) -> _Listing:
    """List the groups. The coordinators have the timeout of `retrying`, and a doubt has as long.

    A cluster that does not even tell its metadata is not waited for again.
    """
    client = broker.client
    before: wire.metadata.MetadataResponse | None = None
    listed: list[descriptions.ListedGroupSummary] | None = None

    async def attempt() -> None:
        nonlocal before, listed
        if before is not None:
            broker.forget()
        before = listed = None
        before = await all_metadata(client)
        listed = await _all_groups(client, before)
        if broker.is_doubted:
            raise ClientError.of(ErrorCode.NOT_CONTROLLER, DOUBT.text)

    try:
        await retrying.retrying(attempt)
    except ClientError as error:
        if before is None or not error.retriable:
            raise
    assert before is not None
    if listed is not None:
        return before, listed, True
    addresses = {each.node_id: Address(each.host, each.port) for each in before.brokers}
    listed, failures = await descriptions.groups_of_brokers(client, addresses)
    answering = addresses.keys() - failures.keys()
    if not listed and not any(node in answering for node, _, _ in _coordinators(before)):
        broker.lacks_coordinators = True
    return before, listed, False


async def _all_groups(
    client: Client, before: wire.metadata.MetadataResponse
) -> list[descriptions.ListedGroupSummary]:
    """Make one attempt to list all groups of the cluster whose latest metadata is `before`.

    A broker does not list the groups of a coordinator that is moving to it. So this raises a
    retriable error unless all coordinators stayed in place during the listing.
    """
    listed = await descriptions.list_all_groups(client, before)
    coordinators = _coordinators(before)
    live = {broker.node_id for broker in before.brokers}
    is_settled = coordinators == _coordinators(await all_metadata(client))
    if not is_settled or any(node not in live for node, _, _ in coordinators):
        raise ClientError.of(ErrorCode.COORDINATOR_NOT_AVAILABLE, "some groups have no coordinator")
    return listed


def _coordinators(metadata: wire.metadata.MetadataResponse) -> list[tuple[int, int, int]]:
    return sorted(
        (part.leader_id, part.partition_index, part.leader_epoch)
        for topic in metadata.topics
        if topic.name == CONSUMER_OFFSETS
        for part in topic.partitions
    )


async def _with_later_lags(
    client: Client, positions: _Positions, watermarks: Mapping[TopicPartition, int]
) -> _Positions:
    """Return `positions`, with lags that include messages which arrived before `watermarks`.

    A message that arrives between reading a lag and a watermark seems to be done. So where any seem
    so, both are read again in quick succession. If that fails, the first lag stays.
    """

    async def read_again(group: str) -> dict[TopicPartition, progress.GroupPosition]:
        own = dict(positions[group, True])
        with suppress(ClientError):
            again = await progress.positions(client, group, descriptions.GroupProtocol.SHARE)
            for partition, end in (await latest_offsets(client, doubtful[group])).items():
                first = own[partition]
                second = again.get(partition)
                if second and second.lag is not None and second.offset >= first.offset:
                    arrived = max(0, end - watermarks[partition])
                    own[partition] = first._replace(lag=max(first.lag or 0, second.lag - arrived))
        return own

    doubtful: dict[str, list[TopicPartition]] = {}
    for (name, _), by_partition in positions.items():
        for partition, at in by_partition.items():
            if at.lag is not None and at.offset + at.lag < watermarks.get(partition, 0):
                doubtful.setdefault(name, []).append(partition)
    return positions | results(await client.gather({(n, True): read_again(n) for n in doubtful}))


def groups_in(
    positions: _Positions,
    watermarks: Mapping[TopicPartition, int],
    topics: Sequence[SourceTopic],
    begun: Mapping[str, starts.GroupStarts],
) -> list[CopiedGroup]:
    """Return the groups that have offsets or starts in `topics`, with those."""
    by_name, groups = {topic.name: topic for topic in topics}, {}
    for (name, is_share), own in positions.items():
        committed = []
        for topic_partition, at in sorted(own.items()):
            topic = by_name.get(topic_partition.topic)
            if topic is not None and topic_partition.partition < len(topic.partitions):
                span = topic.partitions[topic_partition.partition]
                done = _done(at, span, watermarks.get(topic_partition)) if is_share else 0
                committed.append(
                    CopiedOffset(topic.id, topic_partition.partition, at.offset, at.metadata, done)
                )
        if committed:
            groups[name] = CopiedGroup(name, is_share, committed)
    for name, by_topic in begun.items():
        offsets_of, uncommitted = positions.get((name, False), {}), {}
        has_offsets = {each.topic for each in offsets_of}
        for topic in [by_name[each] for each in sorted(by_topic) if each in by_name]:
            numbers = [n for n in by_topic[topic.name] if (topic.name, n) not in offsets_of]
            if numbers or (has_offsets and topic.name not in has_offsets):
                uncommitted[topic.id] = numbers
        if uncommitted:
            groups[name] = replace(groups.get(name, CopiedGroup(name)), starts=uncommitted)
    return [groups[name] for name in sorted(groups)]


def _done(position: progress.GroupPosition, span: OffsetSpan | None, watermark: int | None) -> int:
    """Return an upper bound on how many records after a share group's start offset are already
    acknowledged.

    If the coordinator does not know the lag, that is all of them.
    """
    later = (span.end if span else watermark or 0) - position.offset
    if watermark is not None and position.lag is not None:
        later = min(later, watermark - position.offset - position.lag)
    return max(0, later)


async def group_settings(client: Client) -> dict[str, dict[str, str]]:
    """Return the dynamic settings of each group that has any, by group name."""
    request = wire.list_config_resources.ListConfigResourcesRequest(
        resource_types=[ConfigOwnerType.GROUP]
    )
    listed = await client.request(ANY, request, version=range(1, 2))
    names = [each.resource_name for each in listed.config_resources]
    entries = await described(client, ConfigOwnerType.GROUP, names)
    found = {name: values_of(own, ConfigSource.DYNAMIC_GROUP) for name, own in entries.items()}
    return {name: own for name, own in found.items() if own}


# --- security


async def list_acls(client: Client) -> list[AclBinding]:
    """Return all ACLs of the cluster, sorted. Raises ClientError with SECURITY_DISABLED if ACLs are
    turned off."""
    request = describe_request(AclFilter())
    return sorted(
        AclBinding(
            resource_type=on.resource_type,
            resource_name=on.resource_name,
            pattern_type=on.pattern_type,
            principal=acl.principal,
            host=acl.host,
            operation=acl.operation,
            permission=acl.permission_type,
        )
        for on in (await client.request(ANY, request)).resources
        for acl in on.acls
    )


async def acls_if_readable(client: Client) -> list[AclBinding]:
    """Return the cluster's ACLs, or an empty list if they are turned off or this user may not read
    them."""
    return await _optional(list_acls(client), "", []) or []


async def quotas(client: Client) -> list[Quota]:
    """Return all client quotas of the cluster, in a stable order."""
    request = wire.describe_client_quotas.DescribeClientQuotasRequest(components=[], strict=False)
    found = [
        Quota(tuple(sorted([(p.entity_type, p.entity_name) for p in e.entity])), v.key, v.value)
        for e in (await client.request(ANY, request)).entries or ()
        for v in e.values
    ]
    return sorted(found, key=repr)


async def user_names(client: Client) -> set[str]:
    """Return the names of the users who have SCRAM credentials."""
    request = wire.describe_user_scram_credentials.DescribeUserScramCredentialsRequest(users=None)
    return {each.user for each in (await client.request(ANY, request)).results}


def cannot_be_exported(omission: str) -> bool:
    """Return whether a message in `ClusterDescription.omitted` is about something that no user
    could have exported from the source."""
    return omission.startswith(_SECRET) or omission.endswith(_NO_EXPORT)


async def _users(client: Client, omitted: list[str], are_wanted: bool) -> list[CopiedUser] | None:
    if not (count := len(await user_names(client))):
        return []
    why = "there is no passphrase to encrypt them"
    try:
        if are_wanted:
            return [CopiedUser(*each) for each in await credentials.export_credentials(client)]
        await client.retrying(lambda: client.version(ANY, wire.ApiKey.EXPORT_SCRAM_CREDENTIALS))
    except ClientError as error:
        if error.code not in (*_DENIED, *_ABSENT):
            raise
        is_denied = error.code in _DENIED
        why = NO_SUPER_USER if is_denied else _NO_EXPORT
    omitted.append(f"the credentials of {count} user(s) are left out: {why}")
    return None
