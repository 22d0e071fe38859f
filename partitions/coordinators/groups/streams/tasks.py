"""The tasks of streams groups, and the rules for which members may hold one at the same time.

A task processes one partition of a subtopology. Only one member may run it as the active task.
Others may keep copies of its state, as standby or warm-up tasks. A process has only one directory
for that state, so only one member in a process may hold the task, in whatever role.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple, TypeAlias


class TaskRole(IntEnum):
    """A member holds a task in one of these roles. Only the active task processes records."""

    ACTIVE = 0
    STANDBY = 1
    """The member keeps a copy of the task's state, for a fast failover."""
    WARMUP = 2
    """The member builds a copy of the task's state, in order to become active later."""


class SubtopologyRole(NamedTuple):
    """This pairs a role with a subtopology. In an assignment of tasks it takes the place that the
    topic id has for consumers."""

    role: TaskRole
    subtopology: str


Task: TypeAlias = tuple[SubtopologyRole, int]
"""An assigned task is a role in a subtopology, together with a partition number."""
Tasks: TypeAlias = frozenset[Task]


def by_subtopology(tasks: Tasks, role: TaskRole) -> dict[str, list[int]]:
    """Return the sorted partition numbers of the tasks in this role, by subtopology."""
    found: dict[str, list[int]] = {}
    for work, number in sorted(tasks):
        if work.role is role:
            found.setdefault(work.subtopology, []).append(number)
    return found


def claims(process_id: str, tasks: Iterable[Task]) -> frozenset[object]:
    """Return the exclusive resources that a member holds with these tasks: each task's state
    directory in its process, and each active task in the whole group."""
    found: set[object] = set()
    for (role, subtopology), partition in tasks:
        found.add((process_id, subtopology, partition))
        if role is TaskRole.ACTIVE:
            found.add((subtopology, partition))
    return frozenset(found)
