"""Handles DescribeQuorum for `__store`, partition 0, which stands for the Raft group of the
key-value store.

A broker responds with its own view, even if the group has no leader. A member that the broker
cannot reach, or whose replica is damaged, has no `last_fetch_timestamp`. A broker that is not a
member of the store does not know the name.
"""

from typing import Final, NamedTuple

from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import describe_quorum as schema
from raftlog.types import ReplicaId

TOPIC: Final = "__store"
UNKNOWN: Final = -1


class StoreQuorumView(NamedTuple):
    """What this broker knows of the store's Raft group; empty if it has no replica of it yet."""

    leader: int | None = None
    term: int = 0
    commit: int = 0
    voters: tuple[ReplicaId, ...] = ()
    learners: tuple[ReplicaId, ...] = ()
    serving: frozenset[ReplicaId] = frozenset()
    """The members that this broker can reach, and whose replica is intact."""
    damage: str = ""
    """Why this broker's replica is out of service; empty if it works."""


def response(view: StoreQuorumView, now_ms: int) -> schema.DescribeQuorumResponse:
    """Build the DescribeQuorum response for the key-value store's Raft group."""

    def state(member: ReplicaId) -> schema.ReplicaState:
        return schema.ReplicaState(
            replica_id=member.node,
            replica_directory_id=member.directory,
            log_end_offset=UNKNOWN,
            last_fetch_timestamp=now_ms if member in view.serving else UNKNOWN,
            last_caught_up_timestamp=UNKNOWN,
        )

    partition = schema.ResponsePartitionData(
        partition_index=0,
        error_code=ErrorCode.KAFKA_STORAGE_ERROR.value if view.damage else 0,
        error_message=view.damage or None,
        leader_id=UNKNOWN if view.leader is None else view.leader,
        leader_epoch=view.term,
        high_watermark=view.commit,
        current_voters=[*map(state, view.voters)],
        observers=[*map(state, view.learners)],
    )
    topic = schema.ResponseTopicData(topic_name=TOPIC, partitions=[partition])
    return schema.DescribeQuorumResponse(error_code=0, error_message=None, topics=[topic], nodes=[])
