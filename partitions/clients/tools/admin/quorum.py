"""Describes the metadata quorum with DescribeQuorum: its voters, its observers and their lag.

Any broker forwards this request to the controller. The module `store` sends the same request about
the embedded key-value store; there each broker responds with its own view, so that a store without
a leader can be described too.
"""

from collections.abc import Iterable, Mapping
from typing import TypedDict

from partitions.clients.kafka import ANY, Client, ClientError, Destination
from partitions.clients.kafka.cluster import describe_quorum
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.addresses import join

_UNKNOWN = -1


class QuorumMemberRow(TypedDict):
    """A voter or an observer of the metadata quorum. A number is None if the leader does not know
    it."""

    id: int
    role: str
    log_end: int | None
    lag: int | None
    heard_ms_ago: int | None
    caught_up_ms_ago: int | None
    address: str | None
    directory: str


class QuorumStatus(TypedDict):
    """The metadata quorum, as `quorate cluster quorum` prints it in JSON."""

    leader: int
    epoch: int
    high_watermark: int
    members: list[QuorumMemberRow]


async def describe(client: Client, to: Destination = ANY) -> QuorumStatus:
    """Request the state of the metadata quorum through one broker. Raises ClientError."""
    answer = await describe_quorum(client, to)
    partitions = [part for topic in answer.topics for part in topic.partitions]
    codes = [answer.error_code, *(part.error_code for part in partitions)]
    if any(codes) or not partitions:
        error = next((code for code in codes if code), ErrorCode.UNKNOWN_SERVER_ERROR)
        text = answer.error_message or "the quorum cannot be described"
        raise ClientError.of(error, text)
    return summarize(partitions[0], addresses(answer.nodes))


def voters(description: QuorumStatus) -> set[int]:
    """Return the node ids of the metadata quorum's voters, including its leader."""
    return {each["id"] for each in description["members"] if each["role"] != "observer"}


def addresses(nodes: Iterable[wire.describe_quorum.Node]) -> dict[int, str]:
    """Return the `host:port` of each node's first listener, by node id."""
    return {
        node.node_id: join(node.listeners[0].host, node.listeners[0].port)
        for node in nodes
        if node.listeners
    }


def summarize(
    partition: wire.describe_quorum.ResponsePartitionData, places: Mapping[int, str]
) -> QuorumStatus:
    """Convert a DescribeQuorum response into a status document. `places` maps node ids to
    addresses. Ages are measured on the leader's clock."""
    leader = partition.leader_id
    unknown = wire.describe_quorum.ReplicaState(
        log_end_offset=_UNKNOWN, last_fetch_timestamp=_UNKNOWN, last_caught_up_timestamp=_UNKNOWN
    )
    own = next((each for each in partition.current_voters if each.replica_id == leader), unknown)
    members = [(each, "voter") for each in partition.current_voters]
    members += [(each, "observer") for each in partition.observers]
    return {
        "leader": leader,
        "epoch": partition.leader_epoch,
        "high_watermark": partition.high_watermark,
        "members": [
            {
                "id": each.replica_id,
                "role": "leader" if each.replica_id == leader else role,
                "log_end": _known(each.log_end_offset),
                "lag": _behind(own.log_end_offset, each.log_end_offset),
                "heard_ms_ago": _behind(own.last_fetch_timestamp, each.last_fetch_timestamp),
                "caught_up_ms_ago": _behind(
                    own.last_caught_up_timestamp, each.last_caught_up_timestamp
                ),
                "address": places.get(each.replica_id),
                "directory": bytes(each.replica_directory_id).hex(),
            }
            for each, role in members
        ],
    }


def _known(number: int) -> int | None:
    return None if number == _UNKNOWN else number


def _behind(leader: int, follower: int) -> int | None:
    return None if _UNKNOWN in (leader, follower) else max(0, leader - follower)
