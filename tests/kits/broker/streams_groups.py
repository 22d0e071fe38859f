"""Requests of members of streams groups."""

from typing import Any

from partitions.protocol import wire
from tests.kits.broker.bodies import classes_of
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.groups import MEMBER, ask

HEARTBEAT, DESCRIBE = 88, 89
M = classes_of(HEARTBEAT)


def topology(*sources: str, changelog: str = "", sink: str = "") -> Any:
    """Subtopology 0 reads `sources`. It stores its state in a changelog, and writes for another
    one, if they are given."""
    parts = [
        M.Subtopology(
            subtopology_id="0",
            source_topics=list(sources),
            state_changelog_topics=[_internal(changelog)] if changelog else [],
            repartition_sink_topics=[sink] if sink else [],
        )
    ]
    if sink:
        parts.append(M.Subtopology(subtopology_id="1", repartition_source_topics=[_internal(sink)]))
    return M.Topology(epoch=0, subtopologies=parts)


def _internal(name: str) -> Any:
    configs = [M.KeyValue(key="cleanup.policy", value="compact")]
    return M.TopicInfo(name=name, topic_configs=configs)


def heartbeat_request(group: str, member: str, epoch: int, **fields: Any) -> Any:
    """With epoch 0 the member joins, with one subtopology that reads topic `t`."""
    if epoch == 0:
        joining: dict[str, Any] = {"active_tasks": [], "standby_tasks": [], "warmup_tasks": []}
        known = {"topology": topology("t"), "process_id": member, "rebalance_timeout": 60_000}
        fields = {**joining, **known, **fields}
    everything = {
        "topology": None,
        "active_tasks": None,
        "standby_tasks": None,
        "warmup_tasks": None,
        "user_endpoint": None,
        "client_tags": None,
        "task_offsets": None,
        "task_end_offsets": None,
        **fields,
    }
    return M.StreamsGroupHeartbeatRequest(
        group_id=group, member_id=member, member_epoch=epoch, **everything
    )


def heartbeat(services: FakeServices, group: str, member: str, epoch: int, **fields: Any) -> Any:
    """The answer to a StreamsGroupHeartbeat."""
    return ask(services, HEARTBEAT, 0, heartbeat_request(group, member, epoch, **fields))


def describe(services: FakeServices, group: str) -> Any:
    """The answer to a StreamsGroupDescribe for one group."""
    body = wire.streams_group_describe.StreamsGroupDescribeRequest(
        group_ids=[group], include_authorized_operations=False
    )
    (found,) = ask(services, DESCRIBE, 0, body).groups
    return found


def streams_requests(key: int) -> dict[int, Any]:
    """Ordinary requests about group `streams`, whose member is MEMBER."""
    return {
        HEARTBEAT: lambda: heartbeat_request("streams", "other", 0),
        DESCRIBE: lambda: wire.streams_group_describe.StreamsGroupDescribeRequest(
            group_ids=["streams"], include_authorized_operations=False
        ),
    }


def stream(services: FakeServices) -> None:
    """Streams group `streams` has MEMBER."""
    assert heartbeat(services, "streams", MEMBER, 0).error_code == 0
