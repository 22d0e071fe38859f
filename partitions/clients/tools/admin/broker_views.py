"""Queries every broker separately for its view of the cluster.

A Kafka client picks any broker that answers, which hides those that do not. Here each broker is
queried over a separate connection, in the Kafka protocol, within a time limit: for the brokers, the
controller and the voters.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from metadata.cluster.acls import AclOperation
from partitions.clients.kafka import (
    ALL_ERRORS,
    Address,
    Client,
    ClientError,
    Destination,
    FailureStage,
    authorized,
    configs,
)
from partitions.clients.kafka.errors import unless_lacking
from partitions.clients.tools.admin import connecting, quorum, redundancy, store
from partitions.clients.tools.admin.cluster_description import Levels, brokers, levels, metadata
from partitions.clients.tools.admin.redundancy import LaggingGroup
from partitions.clients.tools.admin.store import BrokerStoreView
from partitions.clients.tools.target import step_s
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.health_causes import MISSING_LISTENER, HealthCause

ASK_S = 3.0
"""Each broker gets this many seconds to respond, at the default `--timeout`."""
PROBE_S = 1.0
"""A broker that no other one lists gets less time, since it is probably down."""
HEARD_MS = 1000
"""A broker certainly runs if the controller has heard from it within this time."""
ROUNDS_MAX = 3
"""Brokers are discovered in at most this many rounds of queries. The first goes to the bootstrap
addresses, and each later one to the new brokers that the previous responses list."""
VOTERS, DRAINING = "controller.quorum.voters", "broker.drain.enable"


@dataclass(frozen=True, slots=True)
class BrokerView:
    """The cluster as one broker sees it."""

    cluster_id: str | None
    controller: int | None
    brokers: dict[int, Address]
    topics: tuple[wire.metadata.MetadataResponseTopic, ...]
    voters: tuple[int, ...] | None
    """Of the metadata quorum; None if unknown."""
    draining: bool | None = None
    """None if unknown."""
    levels: Levels | None = None
    """The cluster's feature level, and the highest that this broker supports; None if unknown."""
    store: BrokerStoreView | None = None
    """None if the broker has no part in a key-value store."""
    tiering_problem: str = ""
    """The broker's trouble with the object store, or empty."""
    faults: tuple[str, ...] = ()
    """Each sentence names a location where the broker has lately caught an unexpected exception."""
    lagging: tuple[LaggingGroup, ...] | None = None
    """The partitions and quorums that this broker leads and that have lagging replicas. It is None
    if the broker cannot report that."""
    racks: Mapping[int, str] = field(default_factory=dict)
    """By node id, for the listed brokers that have a rack."""
    warnings: tuple[str, ...] = ()
    """Each sentence describes a problem that the broker reports although it still works."""
    is_denied: bool = False
    """Whether the user may not describe the cluster. A `controller` of None then means that it is
    unknown, and not that the cluster has none."""
    node: int | None = None
    """The broker that has responded, or None if it does not report its id."""
    stores_nothing: bool = False
    outages: tuple[str, ...] = ()
    """Each sentence describes a kind of client request that the broker would refuse now."""
    degradations: tuple[str, ...] = ()
    """Each sentence describes a problem that the broker reports, and that degrades the cluster
    without making client requests fail."""
    hidden_topics: int = 0
    """How many topics the user may not describe."""
    hidden: tuple[wire.metadata.MetadataResponsePartition, ...] = ()
    """The partitions of those topics. The broker reports them without topic names, so that they can
    still count towards the cluster's health."""
    registered: Mapping[int, Address] = field(default_factory=dict)
    """All registered brokers by id, including fenced ones.

    It is requested only if a broker is missing, or a bootstrap address belongs to no running one,
    in order to find out its address, or whose that is. Otherwise it is empty.
    """
    cut_off: Mapping[int, Sequence[str]] = field(default_factory=dict)
    """The brokers that nobody lists, but that run and report broken links, with those warnings."""
    closing: frozenset[int] = frozenset()
    """The brokers that nobody lists, and that close connections at once."""
    heard: frozenset[int] = frozenset()
    """The controller, and the brokers that it has just heard from."""
    missing_listeners: tuple[str, ...] = ()
    """Each sentence names a live broker that is not listed, because it lacks the listener through
    which this broker was asked."""


Found = Mapping[Address, BrokerView | ClientError]


async def ask_brokers(
    client: Client,
    addresses: Iterable[Address] | None = None,
    most: int | None = None,
    until_s: float = math.inf,
) -> dict[Address, BrokerView | ClientError]:
    """Query these addresses, or the bootstrap addresses, and every broker that an answer lists.

    At most `most` brokers are queried, including the first ones, and none after `until_s` (of the
    network's clock). Brokers that were not queried are not in the result.
    """
    found: dict[Address, BrokerView | ClientError] = {}

    async def ask[T](
        address: Address, work: connecting.Work[T], usual_s: float = ASK_S
    ) -> T | ClientError | None:
        limit_s = min(step_s(usual_s, client.timeout_s), until_s - client.network.now_s())
        return await connecting.ask(client, address, limit_s, work) if limit_s > 0 else None

    wanted = list(client.routes.bootstrap if addresses is None else addresses)
    for _ in range(ROUNDS_MAX):
        answers = await client.gather({each: ask(each, view_of) for each in dict.fromkeys(wanted)})
        found |= {address: answer for address, answer in answers.items() if answer is not None}
        views = [view for view in found.values() if isinstance(view, BrokerView)]
        named = dict.fromkeys(address for view in views for address in view.brokers.values())
        wanted = [address for address in named if address not in found]
        if most is not None:
            wanted = wanted[: max(0, most - len(found))]
        if not wanted:
            break
    answered = {at: view for at, view in found.items() if isinstance(view, BrokerView)}
    if not answered:
        return found
    address, view = next(iter(answered.items()))
    holders = {node for t in view.topics for p in t.partitions for node in p.offline_replicas}
    gone = holders.union(view.voters or ()).difference(*[v.brokers for v in answered.values()])
    if gone or found.keys() - answered.keys() - named.keys():
        if isinstance(registered := await ask(address, brokers), dict):
            # The controller fences a broker that is cut off from its peers, like one that is down.
            there = {n: at for n, at in registered.items() if n in gone and at not in found}
            left = None if most is None else max(0, most - len(found))
            asked = {n: ask(at, _describe_health, PROBE_S) for n, at in [*there.items()][:left]}
            said = await client.gather(asked)
            cut_off = {n: texts for n in said if (texts := _broken_links(n, said[n]))}
            ends = {n: said.get(n) or found.get(at) for n, at in registered.items() if n in gone}
            closing = frozenset(
                [
                    n
                    for n, end in ends.items()
                    if isinstance(end, ClientError) and end.is_closed_at_once
                ]
            )
            found[address] = replace(view, registered=registered, cut_off=cut_off, closing=closing)
    return found


async def _describe_health(
    client: Client, broker: Destination
) -> wire.describe_health.DescribeHealthResponse | None:
    """Return a broker's own health report, or None if it does not support DescribeHealth."""
    request = wire.describe_health.DescribeHealthRequest()
    return await unless_lacking(client.request(broker, request))


async def certificate_warnings(client: Client, node: int) -> list[str]:
    """Return what a running broker finds wrong with its certificates, or why the handshake with it
    fails. A broker that does not respond has none."""
    if (address := client.routes.brokers.get(node)) is None:
        return []
    said = await connecting.ask(client, address, step_s(ASK_S, client.timeout_s), _describe_health)
    if isinstance(said, ClientError):
        return [f"broker {node} at {said}"] if said.failure is FailureStage.SETTINGS else []
    causes = HealthCause.CERTIFICATE.value, HealthCause.CERTIFICATE_REFUSED.value
    return [each.message for each in said.warnings if each.cause in causes] if said else []


def _broken_links(node: int, answer: object) -> list[str]:
    if (
        not isinstance(answer, wire.describe_health.DescribeHealthResponse)
        or answer.node_id != node
    ):
        return []
    return [each.message for each in answer.warnings if each.cause == HealthCause.BROKEN_LINK.value]


def require_view(found: Found) -> None:
    """Raise Failed if `found`, the result of querying each broker separately, has only errors."""
    errors = [answer for answer in found.values() if isinstance(answer, ClientError)]
    if len(errors) == len(found):
        raise connecting.nobody_responds(errors)


async def view_of(client: Client, address: Address) -> BrokerView:
    """Ask the broker at `address` how it sees the cluster: its brokers, controller, voters, topics
    and problems. Fields that other Kafka servers do not report stay unknown."""
    answer = await metadata(client, address)
    listed = {each.node_id: Address(each.host, each.port) for each in answer.brokers}
    racks = {each.node_id: each.rack for each in answer.brokers if each.rack}
    own, known_levels, own_store = await own_settings(client, address, listed), None, None
    lagging = None
    try:
        known_levels = await levels(client, address)
        if known_levels is not None:
            own_store = await store.describe(client, address)
            lagging = await redundancy.lagging(client, address)
    except ClientError as error:
        _raise_if_silent(error)
    seen = await _quorum(client, address, answer.controller_id)
    voters = seen.voters or _voters(own.get(VOTERS, ""))
    if own and DRAINING not in own and known_levels is None:
        # Apache Kafka's voters need not be brokers, so none is missed.
        voters = tuple([node for node in voters or () if node in listed]) or None
    view = BrokerView(
        answer.cluster_id,
        seen.controller,
        listed,
        tuple(answer.topics),
        voters,
        own[DRAINING] == "true" if DRAINING in own else None,
        known_levels,
        own_store,
        lagging=lagging,
        racks=racks,
        is_denied=seen.is_denied,
        heard=seen.heard,
    )
    return await _with_findings(client, address, view)


async def _with_findings(client: Client, address: Address, view: BrokerView) -> BrokerView:
    """Add the problems that the broker reports about itself. Apache Kafka reports none."""
    try:
        found = await _describe_health(client, address)
    except ClientError as error:
        _raise_if_silent(error)
        found = None
    if found is None:
        return view
    return replace(
        view,
        node=found.node_id,
        stores_nothing=found.stores_nothing,
        tiering_problem=found.tiering_problem or "",
        outages=tuple([each.message for each in found.outages]),
        degradations=tuple([each.message for each in found.degradations]),
        faults=tuple([each.message for each in found.faults]),
        warnings=tuple([w.message for w in found.warnings if w.cause != MISSING_LISTENER]),
        missing_listeners=tuple([w.message for w in found.warnings if w.cause == MISSING_LISTENER]),
        hidden_topics=found.hidden_topics,
        hidden=tuple(map(_as_in_metadata, found.hidden_partitions)),
    )


def _as_in_metadata(
    hidden: wire.describe_health.HiddenPartition,
) -> wire.metadata.MetadataResponsePartition:
    return wire.metadata.MetadataResponsePartition(
        partition_index=hidden.number,
        leader_id=hidden.leader_id,
        replica_nodes=hidden.replica_nodes,
        isr_nodes=hidden.isr_nodes,
        offline_replicas=hidden.offline_replicas,
    )


def _raise_if_silent(error: ClientError) -> None:
    """Re-raise `error` if it means that the broker did not respond. If the broker has sent an error
    code or a malformed response, return, so that the caller can go on with its other queries."""
    is_malformed = isinstance(error.__cause__, wire.MalformedFrame)
    if error.failure is not FailureStage.ERROR_CODE and not is_malformed:
        raise error


class _Quorum(NamedTuple):
    """The fields of `BrokerView` that come from DescribeQuorum."""

    controller: int | None
    voters: tuple[int, ...] | None = None
    heard: frozenset[int] = frozenset()
    is_denied: bool = False


async def _quorum(client: Client, address: Address, named: int) -> _Quorum:
    """Describe the metadata quorum through one broker.

    The controller in a Metadata response (`named`) may be any broker that forwards requests, so it
    is used only if the broker does not support DescribeQuorum. Without a controller, DescribeQuorum
    times out, and leader and voters are None.
    """
    try:
        found = await quorum.describe(client, address)
    except ClientError as error:
        is_named = error.code is ErrorCode.UNSUPPORTED_VERSION and named >= 0
        is_denied = error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED
        return _Quorum(named if is_named else None, is_denied=is_denied)
    ages_ms = {each["id"]: each["heard_ms_ago"] for each in found["members"]}
    heard = [node for node, age_ms in ages_ms.items() if age_ms is not None and age_ms <= HEARD_MS]
    return _Quorum(found["leader"], tuple(sorted(quorum.voters(found))), frozenset(heard))


async def own_settings(
    client: Client,
    address: Address,
    listed: Iterable[int],
    keys: Sequence[str] = (VOTERS, DRAINING),
) -> dict[str, str]:
    """Return the values of `keys` on the broker at `address`, or nothing if it does not report
    them.

    A broker describes only its own settings, and its id may be unknown: it may be listed under
    another address, or not at all. So the request names every broker, and only one gets values.
    """

    async def of(nodes: Iterable[int]) -> dict[str, str]:
        kind, names = configs.ConfigOwnerType.BROKER, map(str, nodes)
        found = await configs.describe(client, kind, names, keys, address, accept=ALL_ERRORS)
        return {name: each.value or "" for own in found.values() for name, each in own.items()}

    try:
        if not await authorized.on_cluster(client, AclOperation.DESCRIBE_CONFIGS, address):
            return {}
        return await of(listed) or await of(await brokers(client, address))
    except ClientError as error:
        _raise_if_silent(error)
        return {}


def _voters(text: str) -> tuple[int, ...] | None:
    nodes = [voter.partition("@")[0] for voter in text.split(",") if voter]
    return tuple(sorted(int(each) for each in nodes)) or None
