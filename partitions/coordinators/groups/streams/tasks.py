"""Tasks of streams groups, and which of them exclude each other.

A task processes one partition of a subtopology. Only one member may have it as active task. Others
may keep copies of its state, as standby or warm-up task, but a process has only one directory for
this state: so only one member in a process may have the task, in whatever role.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple, TypeAlias


class TaskRole(IntEnum):
    """What a member does with a task."""

    ACTIVE = 0
    STANDBY = 1
    """It keeps a copy of the state."""
    WARMUP = 2
    """It gets a copy of the state, in order to become active later."""


class SubtopologyRole(NamedTuple):
    """A role in a subtopology."""

    role: TaskRole
    subtopology: str


Task: TypeAlias = tuple[SubtopologyRole, int]
"""With the number of the partition."""
Tasks: TypeAlias = frozenset[Task]


def by_subtopology(tasks: Tasks, role: TaskRole) -> dict[str, list[int]]:
    """The sorted partitions of the tasks in this role."""
    found: dict[str, list[int]] = {}
    for work, number in sorted(tasks):
        if work.role is role:
            found.setdefault(work.subtopology, []).append(number)
    return found


def claims(process_id: str, tasks: Iterable[Task]) -> frozenset[object]:
    """What nobody else may have while a member in this process has the tasks."""
    found: set[object] = set()
    for (role, subtopology), partition in tasks:
        found.add((process_id, subtopology, partition))
        if role is TaskRole.ACTIVE:
            found.add((subtopology, partition))
    return frozenset(found)
