"""Heartbeats of the consumer protocol."""

from typing import Any

from partitions.protocol import wire
from tests.kits.broker.groups import MEMBER, SESSION_MS

M = wire.consumer_group_heartbeat


def join_request(group: str = "new", member: str = "one", **fields: Any) -> Any:
    values = {
        "group_id": group,
        "member_id": member,
        "member_epoch": 0,
        "rebalance_timeout": SESSION_MS,
        "subscribed_topic_names": ["t"],
        "topic_partitions": [],
        **fields,
    }
    return M.ConsumerGroupHeartbeatRequest(**values)


def beat_request(epoch: int, member: str = MEMBER, **fields: Any) -> Any:
    values = {"group_id": "new", "topic_partitions": None, **fields}
    return M.ConsumerGroupHeartbeatRequest(member_id=member, member_epoch=epoch, **values)
