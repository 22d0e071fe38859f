"""A streams application for tests: it counts words of topic `lines`, in two steps."""

from typing import Any

from partitions.broker.coordinators.groups.assigned.requests import JOINS
from partitions.broker.coordinators.groups.streams.requests import StreamsHeartbeat
from partitions.broker.coordinators.groups.streams.tasks import SubtopologyRole, TaskRole, Tasks
from partitions.broker.coordinators.groups.streams.topology import (
    InternalTopic,
    Subtopology,
    Topology,
)

SPLIT = Subtopology("0", source_topics=("lines",), repartition_sinks=("words",))
COUNT = Subtopology(
    "1",
    repartition_sources=(InternalTopic("words"),),
    changelogs=(InternalTopic("counts", configs=(("cleanup.policy", "compact"),)),),
)
WORD_COUNT = Topology(0, (SPLIT, COUNT))
NO_TASKS: Tasks = frozenset()


def tasks(role: TaskRole, subtopology: str, *partitions: int) -> Tasks:
    return frozenset([(SubtopologyRole(role, subtopology), number) for number in partitions])


def active(subtopology: str, *partitions: int) -> Tasks:
    return tasks(TaskRole.ACTIVE, subtopology, *partitions)


def joining(member_id: str, **fields: Any) -> StreamsHeartbeat:
    """The member is in a process of its own, unless `fields` name another one."""
    known = {
        "topology": WORD_COUNT,
        "process_id": f"process of {member_id}",
        "rebalance_timeout_ms": 50_000,
        "owned": NO_TASKS,
        **fields,
    }
    return StreamsHeartbeat(member_id, JOINS, **known)
