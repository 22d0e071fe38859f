"""The tasks of streams groups, and the rules for which members may hold one at the same time.

A task processes one partition of a subtopology. Only one member may run it as the active task.
Others may keep copies of its state, as standby or warm-up tasks. A process has only one directory
for that state, so only one member in a process may hold the task, in whatever role.
"""

from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple

from raftlog.only_reads import only_reads


class TaskRole(IntEnum):
    """A member holds a task in one of these roles. Only the active task processes records."""

    ACTIVE = 0
    STANDBY = 1
    """The member keeps a copy of the task's state, for a fast failover."""
    WARMUP = 2
    """The member builds a copy of the task's state, in order to become active later."""


class SubtopologyRole(NamedTuple):
    """What takes the place of a topic id in a streams assignment: a subtopology in a role."""

    role: TaskRole
    subtopology: str


type Task = tuple[SubtopologyRole, int]
"""A task in a member's assignment; the number is its partition."""
type Tasks = frozenset[Task]
type TaskId = tuple[str, int]
"""A task in any role: the name of its subtopology, and its partition number."""


def in_role(task: Task, role: TaskRole) -> Task:
    return SubtopologyRole(role, task[0].subtopology), task[1]


@only_reads
def by_subtopology(tasks: Tasks, role: TaskRole) -> dict[str, list[int]]:
    """Return the sorted partition numbers of the tasks in this role, by subtopology."""
    found: dict[str, list[int]] = {}
    for work, number in sorted(tasks):
        if work.role is role:
            found.setdefault(work.subtopology, []).append(number)
    return found


def claims(process_id: str, tasks: Iterable[Task]) -> frozenset[object]:
    """Return what no other member may hold while a member in process `process_id` has these tasks.

    Each task takes its state directory in that process, given as (process id, subtopology,
    partition). An active task is also exclusive in the whole group, given as (subtopology,
    partition).
    """
    found: set[object] = set()
    for (role, subtopology), partition in tasks:
        found.add((process_id, subtopology, partition))
        if role is TaskRole.ACTIVE:
            found.add((subtopology, partition))
    return frozenset(found)
