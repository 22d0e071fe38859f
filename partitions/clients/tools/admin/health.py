"""Evaluates the cluster's health from the brokers' responses (`broker_views`), without any I/O."""

from collections.abc import Mapping
from typing import TypedDict

from metadata.cluster.feature_levels import STORE_MEMBERS
from metadata.cluster.racks import has_majority_in_one_rack
from metadata.input.partition_names import HIDDEN, in_order, some_of
from partitions.clients.kafka import ClientError, FailureStage
from partitions.clients.kafka.cluster import QUORUM_TOPIC, STORE_TOPIC
from partitions.clients.kafka.errors import WHY_CLOSED_AT_ONCE
from partitions.clients.tools.admin import store
from partitions.clients.tools.admin.broker_views import BrokerView, Found
from partitions.clients.tools.admin.connecting import told
from partitions.clients.tools.admin.store import StoreStatus
from partitions.protocol import wire
from raftlog.addresses import Address

Partitions = list[tuple[str, wire.metadata.MetadataResponsePartition]]
"""Each partition's metadata is paired with the name of its topic."""
OK, DEGRADED, UNAVAILABLE = "ok", "degraded", "unavailable"
UNKNOWN = "unknown"
"""The cluster's health is reported with this word when every broker denies the user's requests, so
that nothing can be checked."""
QUORUMS = {QUORUM_TOPIC: "the metadata quorum", STORE_TOPIC: "the store"}
DENIED = "denied"
OUT_OF_SERVICE = (
    "damaged or out of reach (its log says which, and the cure), or lost with a former directory"
)


class BrokerStatus(TypedDict):
    """One broker in `quorate cluster status`. An unresponsive address that belongs to no known
    broker gets a row without an id."""

    id: int | None
    address: str | None
    reachable: bool
    reason: str | None
    """Why clients cannot use the broker; None if they can."""
    controller: bool
    names_controller: int | None
    draining: bool | None
    leads: int | None
    replicas: int | None


class Unchecked(TypedDict):
    """A part of the cluster's health that could not be examined."""

    cause: str
    text: str


class ClusterStatus(TypedDict):
    """The JSON document of `quorate cluster status`. Partitions are named `TOPIC-NUMBER`."""

    cluster_id: str | None
    controller: int | None
    healthy: bool
    reasons: list[str]
    outages: list[str]
    """Each message gives a reason why client requests fail although their partitions have leaders,
    for example that no majority of replicas can store a write."""
    warnings: list[str]
    unchecked: list[Unchecked]
    voters: list[int] | None
    feature_level: dict[str, int] | None
    topics: int
    hidden_topics: int
    partitions: int
    leaderless: list[str]
    under_replicated: list[str]
    behind: list[int]
    """The running brokers whose replicas have not caught up."""
    brokers: list[BrokerStatus]
    store: StoreStatus | None


def verdict(summary: ClusterStatus) -> str:
    """Reduce a cluster's status to `ok`, `degraded` or `unavailable`.

    - `unavailable`: something does not work, for example writes to one partition, groups, or new
      topics.
    - `degraded`: everything works, but a broker, a disk or a replica is missing or behind, the
      object store fails, or a broker has lately caught an unexpected exception.
    """
    store_is_down = summary["store"] is not None and summary["store"]["leader"] is None
    is_denied = any(each["cause"] == DENIED for each in summary["unchecked"])
    fails_clients = summary["leaderless"] or summary["outages"]
    if (summary["controller"] is None and not is_denied) or fails_clients or store_is_down:
        return UNAVAILABLE
    return OK if summary["healthy"] else DEGRADED


def summarize(found: Found) -> ClusterStatus:
    """Build the document of `quorate cluster status`. At least one broker must have responded.

    `reasons` is empty if the cluster is healthy. Topics and partitions are taken from the
    controller's view, or else from another broker's. Partitions that the user may not describe
    count too, under the topic name `HIDDEN`.
    """
    brokers = _addresses(found)
    views = {n: v for n, a in sorted(brokers.items()) if isinstance(v := found.get(a), BrokerView)}
    misdirected = _misdirected(brokers, views)
    views = {node: view for node, view in views.items() if node not in misdirected}
    main = _most_reliable(views, found)
    voters = next((view.voters for view in [*views.values(), *_all(found)] if view.voters), None)
    partitions = [(t.name or "", p) for t in main.topics for p in t.partitions]
    partitions += [(HIDDEN, p) for p in main.hidden]
    rows = [_row(node, brokers[node], found, main, partitions) for node in sorted(brokers)]
    gone = _gone(brokers, voters, partitions)
    cut_off = {n: texts for view in _all(found) for n, texts in view.cut_off.items()}
    closes = f"down, but its port is open; {WHY_CLOSED_AT_ONCE}"
    why = {node: closes for view in _all(found) for node in view.closing}
    why |= dict.fromkeys(cut_off, "running, but cut off from the other brokers")
    unlisted = _without_listener(found, gone)
    why |= dict.fromkeys(unlisted, "down, or running without this listener")
    lacking = [text for view in _all(found) for text in view.missing_listeners] if unlisted else []
    rows += [_absent(node, partitions, why.get(node)) for node in gone]
    rows += [_unknown(address) for address in _nobodys(found, brokers, gone)]
    leaderless = _leaderless(main, rows, partitions)
    for row in rows:
        if row["id"] is not None and row["id"] in misdirected:
            row["reachable"], row["reason"] = False, misdirected[row["id"]]
    outages = _outages(views, rows, partitions, set(leaderless))
    missing = _incomplete(views, partitions)
    behind = _behind(views, partitions)
    # Leaders miss a dead broker's replicas before its session ends, and the metadata only then.
    lags = [each for view in views.values() for each in view.lagging or ()]
    lagging = {f"{t}-{n}" for t, n, nodes in lags if nodes and t not in QUORUMS}
    down = {row["id"] for row in rows if row["reason"]}
    missed = {f"{t}-{n}" for t, n, nodes in lags if down.intersection(nodes) and t not in QUORUMS}
    unchecked = _unchecked(main)
    reasons = [
        *_quorum_lost(main, views, rows, voters),
        *dict.fromkeys(lacking),
        *(f"{_name(row)}: {row['reason']}" for row in rows if row["reason"]),
        *_wrongly_advertised(found, brokers),
        *_disagreements(views),
        *_out_of_service(rows, partitions),
        *_count(leaderless, "without a leader"),
        *outages,
        *dict.fromkeys(text for view in views.values() for text in view.degradations),
        *_count([*missed.union(missing)], "without all replicas"),
        *(f"broker {n} has not caught up with {_groups(each)}" for n, each in behind.items()),
        *(
            f"broker {n}: {view.tiering_problem}"
            for n, view in views.items()
            if view.tiering_problem
        ),
        *(f"broker {n}: {fault}" for n, view in views.items() for fault in view.faults),
        *store.problems(store_views(found), voters, follows=store_follows(found)),
    ]
    return {
        "cluster_id": main.cluster_id,
        "controller": main.controller,
        "healthy": not reasons,
        "reasons": reasons,
        "outages": outages,
        "warnings": [
            *(each["text"] for each in unchecked),
            *dict.fromkeys(text for view in views.values() for text in view.warnings),
            *(text for texts in cut_off.values() for text in texts),
            *_crowded_racks(main, voters or (), partitions),
        ],
        "unchecked": unchecked,
        "voters": None if voters is None else list(voters),
        "feature_level": None if main.levels is None else main.levels._asdict(),
        "topics": len(main.topics) + main.hidden_topics,
        "hidden_topics": main.hidden_topics,
        "partitions": len(partitions),
        "leaderless": in_order(leaderless),
        "under_replicated": in_order(lagging.union(missing)),
        "behind": sorted(behind),
        "brokers": rows,
        "store": store.document(store.best(store_views(found))),
    }


def is_quorate(view: BrokerView) -> bool:
    """Return whether the broker runs quorate rather than Apache Kafka."""
    return bool(view.levels) or view.draining is not None


def _leaderless(main: BrokerView, rows: list[BrokerStatus], partitions: Partitions) -> list[str]:
    """Return the partitions without a working leader.

    While the cluster has no controller, Metadata responses keep naming each partition's last
    leader. So a partition then also counts as leaderless if half or more of its replicas are on
    brokers that clients cannot use.
    """
    is_outdated = is_quorate(main) and main.controller not in {row["id"] for row in rows} - {None}
    down = {row["id"] for row in rows if row["reason"] and is_outdated}
    return [
        f"{topic}-{p.partition_index}"
        for topic, p in partitions
        if p.leader_id < 0 or 2 * len(down.intersection(p.replica_nodes)) >= len(p.replica_nodes)
    ]


def _misdirected(brokers: Mapping[int, Address], views: Mapping[int, BrokerView]) -> dict[int, str]:
    """Find the brokers whose advertised address may be wrong, because another broker responds there
    or advertises the same address. Return an explanation for each, by broker id."""
    reasons = {}
    for node, view in views.items():
        sharing = [other for other, at in brokers.items() if at == brokers[node] and other != node]
        if view.node not in (None, node):
            reasons[node] = f"broker {view.node} responds there; correct advertised.listeners"
        elif view.node is None and sharing:
            reasons[node] = f"broker {sharing[0]} has the same advertised.listeners"
    return reasons


def _outages(
    views: Mapping[int, BrokerView],
    rows: list[BrokerStatus],
    partitions: Partitions,
    leaderless: set[str],
) -> list[str]:
    """Return a message for each reason why client requests fail although their partitions have
    leaders.

    Brokers report some reasons themselves. Others are inferred here from all responses: a leader is
    unreachable, or no majority of a partition's replicas can store a write.
    """
    unreachable = {row["id"] for row in rows if row["reason"]}
    stalled = {node for node, view in views.items() if view.stores_nothing}
    failing: dict[str, list[str]] = {}
    if unreachable or stalled:
        for topic, p in partitions:
            if (name := f"{topic}-{p.partition_index}") in leaderless:
                continue
            own = stalled.intersection(p.replica_nodes)
            if p.leader_id in unreachable:
                failing.setdefault("the leader is out of reach", []).append(name)
            elif own and 2 * len(own.union(p.offline_replicas)) >= len(p.replica_nodes):
                failing.setdefault("no majority of the replicas can store a write", []).append(name)
    said = dict.fromkeys(text for view in views.values() for text in view.outages)
    return [*said, *(f"{cause}: {some_of(names)}" for cause, names in failing.items())]


def _incomplete(views: Mapping[int, BrokerView], partitions: Partitions) -> list[str]:
    """Return the under-replicated partitions, whose ISR is smaller than their replica list.

    A partition is left out if it has no offline replica and its leader reports lagging replicas
    directly, because that report is more recent than the ISR.
    """
    telling = {node for node, view in views.items() if view.lagging is not None}
    return [
        f"{topic}-{p.partition_index}"
        for topic, p in partitions
        if len(p.isr_nodes) < len(p.replica_nodes)
        and (p.offline_replicas or p.leader_id not in telling)
    ]


def _behind(
    views: Mapping[int, BrokerView], partitions: Partitions
) -> dict[int, list[tuple[str, int]]]:
    """Map each running broker to the Raft groups whose leaders report it as lagging. Offline
    replicas are left out, because they are reported separately."""
    offline = {(t, p.partition_index): p.offline_replicas for t, p in partitions}
    found: dict[int, list[tuple[str, int]]] = {}
    for view in views.values():
        for topic, number, nodes in view.lagging or ():
            for node in views.keys() & nodes:
                if node not in offline.get((topic, number), ()):
                    found.setdefault(node, []).append((topic, number))
    return dict(sorted(found.items()))


def _groups(groups: list[tuple[str, int]]) -> str:
    quorums = [QUORUMS[topic] for topic, _ in groups if topic in QUORUMS]
    count = len(groups) - len(quorums)
    partitions = [f"{count} partition{'' if count == 1 else 's'}"] if count else []
    return " and ".join([*partitions, *quorums])


def _unchecked(main: BrokerView) -> list[Unchecked]:
    """List the parts of the cluster's health that could not be examined, because the user lacks a
    permission. They are only warnings, and do not make the cluster count as unhealthy."""
    if main.is_denied:
        text = (
            "the controller, the store, disks and the lag of replicas were not checked: this user "
            "lacks DESCRIBE on the cluster"
        )
        return [{"cause": DENIED, "text": text}]
    return []


def _crowded_racks(main: BrokerView, voters: tuple[int, ...], partitions: Partitions) -> list[str]:
    """Warn of partitions, and of a metadata quorum, that would lose their majority with one
    rack."""
    crowded = [
        f"{topic}-{p.partition_index}"
        for topic, p in partitions
        if main.racks and has_majority_in_one_rack(p.replica_nodes, main.racks)
    ]
    cure = "`quorate cluster balance` spreads them where there are enough racks"
    found = [f"{each}; {cure}" for each in _count(crowded, "with a majority in one rack")]
    if has_majority_in_one_rack(voters, main.racks):
        cure = "`quorate cluster voters` gives the votes to other brokers"
        found.append(f"the metadata quorum has a majority in one rack; {cure}")
    return found


def store_views(found: Found) -> dict[int, store.BrokerStoreView]:
    """Return each broker's view of the embedded key-value store, for the brokers that have one."""
    answers = {node: found.get(address) for node, address in _addresses(found).items()}
    return {n: v.store for n, v in sorted(answers.items()) if isinstance(v, BrokerView) and v.store}


def store_follows(found: Found) -> bool:
    """Return whether the embedded key-value store automatically adopts the metadata quorum's voters
    as its own. That depends on the cluster's feature level (like Kafka's `metadata.version`)."""
    return any(view.levels and view.levels.present >= STORE_MEMBERS for view in _all(found))


def _addresses(found: Found) -> dict[int, Address]:
    """Return, by broker id, the address of every broker that is listed in the Metadata response of
    any broker in `found`."""
    brokers: dict[int, Address] = {}
    for view in _all(found):
        brokers.update(view.brokers)
    return brokers


def _all(found: Found) -> list[BrokerView]:
    return [view for view in found.values() if isinstance(view, BrokerView)]


def _most_reliable(views: Mapping[int, BrokerView], found: Found) -> BrokerView:
    """Pick the broker whose description of the cluster is the most reliable: the controller, or
    else a broker that knows the controller, or else any."""
    known = [*views.values(), *_all(found)]
    own = [view for node, view in views.items() if view.controller == node]
    return next(iter([*own, *(view for view in known if view.controller is not None), *known]))


def _row(
    node: int, address: Address, found: Found, main: BrokerView, partitions: Partitions
) -> BrokerStatus:
    answer = found.get(address)
    view = answer if isinstance(answer, BrokerView) else None
    reason = _why_silent(node, answer, found) if isinstance(answer, ClientError) else None
    return {
        "id": node,
        "address": str(address),
        "reachable": view is not None,
        "reason": reason,
        "controller": node == main.controller,
        "names_controller": None if view is None else view.controller,
        "draining": None if view is None else view.draining,
        "leads": sum(p.leader_id == node for _, p in partitions),
        "replicas": sum(node in p.replica_nodes for _, p in partitions),
    }


def _why_silent(node: int, error: ClientError, found: Found) -> str:
    """Explain why a listed broker has not responded. A dead one stays listed for a while."""
    views = _all(found)
    is_heard = any(node in view.heard for view in views)
    is_missed = any(node in group.behind for view in views for group in view.lagging or ())
    if error.failure is FailureStage.UNREACHABLE and is_heard and not is_missed:
        return (
            f"running, but unreachable, {told(error)}; the other brokers hear it, so check the "
            "firewall and its advertised.listeners"
        )
    return f"down or unreachable, {told(error)}"


def _without_listener(found: Found, gone: list[int]) -> list[int]:
    """Return those of `gone` that may be the live brokers which lack the listener in use. The
    others are registered with that listener."""
    views = _all(found)
    if not any(view.missing_listeners for view in views):
        return []
    return [node for node in gone if not any(node in view.registered for view in views)]


def _gone(
    brokers: Mapping[int, Address],
    voters: tuple[int, ...] | None,
    partitions: Partitions,
) -> list[int]:
    """Return the ids of the brokers that are voters of the metadata quorum or hold replicas, but
    are missing from the running `brokers`."""
    holders = {node for _, p in partitions for node in p.replica_nodes}
    return sorted(holders.union(voters or ()) - set(brokers))


def _absent(node: int, partitions: Partitions, reason: str | None) -> BrokerStatus:
    replicas = sum(node in p.replica_nodes for _, p in partitions)
    down = "down" if replicas else "down, or never started"
    return {
        **_unknown(None),
        "id": node,
        "reason": reason or down,
        "leads": sum(p.leader_id == node for _, p in partitions),
        "replicas": replicas,
    }


def _nobodys(found: Found, brokers: Mapping[int, Address], gone: list[int]) -> list[Address]:
    """Return the bootstrap addresses that do not respond and belong to no known broker."""
    known = {*brokers.values(), *(v.registered.get(node) for v in _all(found) for node in gone)}
    silent = [address for address, answer in found.items() if isinstance(answer, ClientError)]
    return [each for each in silent if each not in known]


def _unknown(address: Address | None) -> BrokerStatus:
    return {
        "id": None,
        "address": None if address is None else str(address),
        "reachable": False,
        "reason": "unreachable, and no broker that is listed has this address",
        "controller": False,
        "names_controller": None,
        "draining": None,
        "leads": None,
        "replicas": None,
    }


def _name(row: BrokerStatus) -> str:
    parts = [] if row["id"] is None else [f"broker {row['id']}"]
    return " at ".join([*parts, *([row["address"]] if row["address"] else [])])


def _quorum_lost(
    main: BrokerView,
    views: Mapping[int, BrokerView],
    rows: list[BrokerStatus],
    voters: tuple[int, ...] | None,
) -> list[str]:
    if main.controller is not None or main.is_denied:
        return []
    wanted = [row["id"] for row in rows if row["id"] is not None] if voters is None else voters
    reachable = sum(node in views for node in wanted)
    what = "brokers" if voters is None else "voters"
    cause = f"{reachable} of {len(wanted)} {what} reachable"
    if voters is not None and reachable == len(voters) > 1:
        cause += " from here, but they have elected none (check the links between them)"
    return [
        f"no controller: {cause}; nothing can be created or changed, and this is the last known "
        "state"
    ]


def _wrongly_advertised(found: Found, brokers: Mapping[int, Address]) -> list[str]:
    """Return a hint for each address that responds although no broker advertises it, since
    `advertised.listeners` may be wrong. There are hints only if some advertised address is
    unreachable."""
    listed = set(brokers.values())
    if not any(isinstance(found.get(address), ClientError) for address in listed):
        return []
    return [
        f"{address} responds, but no broker advertises it: are the advertised.listeners of the "
        "unreachable ones right?"
        for address, answer in found.items()
        if isinstance(answer, BrokerView) and address not in listed
    ]


def _disagreements(views: Mapping[int, BrokerView]) -> list[str]:
    """Return a message for each fact that brokers disagree on, such as the controller or the list
    of brokers. That is normal just after the fact has changed."""
    reasons = []
    said = {node: view.controller for node, view in views.items()}
    if len(set(said.values())) > 1:
        parts = (f"{n} says {'none' if c is None else c}" for n, c in said.items())
        reasons.append(f"brokers disagree on the controller: {', '.join(parts)}")
    lists = {node: sorted(view.brokers) for node, view in views.items()}
    if len({tuple(each) for each in lists.values()}) > 1:
        parts = (f"{n} lists {','.join(map(str, each))}" for n, each in lists.items())
        reasons.append(f"brokers disagree on the list of brokers: {'; '.join(parts)}")
    if len({view.cluster_id for view in views.values()}) > 1:
        parts = (f"{n} belongs to {view.cluster_id}" for n, view in views.items())
        reasons.append(f"brokers belong to different clusters: {', '.join(parts)}")
    if len({view.voters for view in views.values() if view.voters}) > 1:
        parts = (f"{n} has {view.voters}" for n, view in views.items() if view.voters)
        reasons.append(f"brokers were formatted with different voters: {', '.join(parts)}")
    return reasons


def _out_of_service(rows: list[BrokerStatus], partitions: Partitions) -> list[str]:
    """Report the running brokers that have offline replicas."""
    reasons = []
    for row in rows:
        count = sum(row["id"] in p.offline_replicas for _, p in partitions)
        if row["reachable"] and count:
            replicas = f"{count} replica{'' if count == 1 else 's'}"
            reasons.append(f"{_name(row)}: {replicas} out of service: {OUT_OF_SERVICE}")
    return reasons


def _count(partitions: list[str], what: str) -> list[str]:
    noun = "partition" if len(partitions) == 1 else "partitions"
    return [f"{len(partitions)} {noun} {what}"] if partitions else []
