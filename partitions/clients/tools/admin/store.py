"""Checks the Raft group of the brokers' embedded key-value store: its health, and which brokers it
needs."""

from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple, TypedDict

from partitions.clients.kafka import Address, Client
from partitions.clients.kafka.cluster import STORE_TOPIC, describe_quorum
from partitions.protocol.errors import ErrorCode

RECOVER: Final = "docs/operate/recovery.md#the-brokers-store"
UPGRADE: Final = "it follows them after `quorate cluster upgrade`"


class BrokerStoreView(NamedTuple):
    """The Raft state of the embedded key-value store, as one broker sees it."""

    leader: int | None = None
    term: int = 0
    commit: int = 0
    voters: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    serving: frozenset[int] = frozenset()
    """The members that the reporting broker can reach, and whose replicas are intact."""
    damage: str = ""
    """Why the reporting broker's replica is offline; empty if it is not."""


class StoreStatus(TypedDict):
    """The key-value store's members, as `quorate cluster status` and `cluster health` print
    them."""

    leader: int | None
    voters: list[int]
    learners: list[int]


async def describe(client: Client, address: Address) -> BrokerStoreView | None:
    """Request one broker's view of the key-value store. Return None if the broker has no part in a
    store, or cannot report on it."""
    answer = await describe_quorum(client, address, STORE_TOPIC)
    part = next((part for topic in answer.topics for part in topic.partitions), None)
    if part is not None and part.error_code == ErrorCode.KAFKA_STORAGE_ERROR:
        return BrokerStoreView(damage=part.error_message or "its log says how")
    if part is None or part.error_code or answer.error_code:
        return None
    members = [*part.current_voters, *part.observers]
    return BrokerStoreView(
        part.leader_id if part.leader_id >= 0 else None,
        part.leader_epoch,
        part.high_watermark,
        tuple([each.replica_id for each in part.current_voters]),
        tuple([each.replica_id for each in part.observers]),
        frozenset([each.replica_id for each in members if each.last_fetch_timestamp >= 0]),
    )


def best(views: Mapping[int, BrokerStoreView]) -> BrokerStoreView | None:
    """Pick, among the brokers' reports on the embedded key-value store's Raft group, the one with
    the highest term, preferring the leader's. Return None if there are no reports."""

    def rank(node: int) -> tuple[int, bool, int, int]:
        view = views[node]
        return view.term, view.leader == node, view.commit, len(view.voters)

    return views[max(views, key=rank)] if views else None


def document(view: BrokerStoreView | None) -> StoreStatus | None:
    """Return the leader, voters and learners of the embedded key-value store for JSON output, as
    one broker has reported them in `view`. Return None if `view` is None."""
    if view is None:
        return None
    return {"leader": view.leader, "voters": list(view.voters), "learners": list(view.learners)}


def problems(
    views: Mapping[int, BrokerStoreView], voters: Collection[int] | None, *, follows: bool
) -> list[str]:
    """Return a message for each problem of the brokers' embedded key-value store, such as a damaged
    replica or a missing leader.

    The store should have the same voters as the metadata quorum, which are in `voters`. `follows`
    says whether the cluster is upgraded far enough for the store to adopt them automatically.
    """
    view = best(views)
    if view is None:
        return []
    found = [
        f"store: the copy on broker {node} is damaged: {each.damage}"
        for node, each in views.items()
        if each.damage
    ]
    missing = [node for node in view.voters if node not in view.serving]
    if not view.voters:
        found.append(f"store: no broker that responds has a copy of it; see {RECOVER}")
    elif view.leader is None:
        found.append(
            f"store: no leader, {len(view.voters) - len(missing)} of its voters "
            f"{listed(view.voters)} reachable; start the others, or see {RECOVER}"
        )
    elif missing:
        found.append(f"store: of its voters {listed(view.voters)}, it lacks {listed(missing)}")
    if view.leader is not None and voters is not None and set(voters) != set(view.voters):
        found.append(
            f"store: its voters are {listed(view.voters)}, those of the metadata quorum "
            f"{listed(voters)}; {'it is following them' if follows else UPGRADE}"
        )
    return found


def obstacle(
    broker: int, views: Mapping[int, BrokerStoreView], voters: Collection[int], *, follows: bool
) -> str:
    """Say why the embedded key-value store's Raft group still needs `broker`, which has already
    left the metadata quorum. Return "" if the store can do without it.

    `voters` are the metadata quorum's, and `follows` says whether the store adopts them
    automatically.
    """
    view = best(views)
    if view is None or broker not in view.voters:
        return ""
    if view.leader is None:
        return f"the store has no leader; see {RECOVER}" if broker in views else ""
    if follows:
        return "the store's other voters are not all running, or have not caught up"
    staying = [node for node in view.voters if node in voters and node in view.serving]
    if 2 * len(staying) > len(view.voters) or broker not in view.serving:
        return ""
    return f"the store needs it for a majority of its voters {listed(view.voters)}; {UPGRADE}"


def listed(nodes: Iterable[int]) -> str:
    """Format node ids for a message, sorted and separated by commas."""
    return ",".join(map(str, sorted(nodes)))
