"""Kafka's streams assignor `sticky`, which keeps tasks where their state is, and spreads them
evenly.

Active tasks are assigned first, then standby tasks. Each goes to a member that had it before, as
long as that member is below its fair share. The remaining tasks go to the processes with the fewest
tasks per member.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from heapq import heapify, heappop, heappush, heapreplace
from typing import NamedTuple, TypeAlias

from partitions.coordinators.groups.streams.tasks import SubtopologyRole, Task, TaskRole, Tasks

TaskId: TypeAlias = tuple[str, int]
"""A task is identified by the name of its subtopology and its partition number."""


class StreamsWorker(NamedTuple):
    """What the assignor knows about one member of a streams group."""

    member_id: str
    process_id: str
    tasks: Tasks = frozenset()
    """The previous target assignment, which the assignor tries to keep."""


def assign_sticky(
    workers: Sequence[StreamsWorker],
    sizes: Mapping[str, int],
    stateful: Collection[str],
    standbys: int,
) -> dict[str, Tasks]:
    """Assign active and standby tasks, and return them by member id.

    `sizes` has each subtopology's number of tasks. Each task of a `stateful` subtopology gets up to
    `standbys` standby copies.
    """
    sharing = _Sharing(workers)
    sharing.assign_active(sizes)
    if standbys:
        copied = {name: size for name, size in sizes.items() if name in stateful}
        sharing.assign_standby(copied, standbys)
    return {member_id: frozenset(tasks) for member_id, tasks in sharing.tasks.items()}


class _Fair:
    """A member's fair share: the `most` tasks that it should get, for an even distribution."""

    __slots__ = ("_members", "_tasks", "most")

    def __init__(self, tasks: int, members: int) -> None:
        self._tasks = tasks
        self._members = members
        self.most = -(-tasks // members) if members else 0

    def got(self, number: int) -> None:
        """Note that a member now has `number` tasks; if that fills it, share out the rest anew."""
        if number == self.most and self._members > 1:
            self._tasks -= number
            self._members -= 1
            self.most = -(-self._tasks // self._members)


class _Sharing:
    def __init__(self, workers: Sequence[StreamsWorker]) -> None:
        self.tasks: dict[str, set[Task]] = {worker.member_id: set() for worker in workers}
        self._process_of = {worker.member_id: worker.process_id for worker in workers}
        self._members: dict[str, list[tuple[int, str]]] = defaultdict(list)
        """For each process, a heap of its members' (task count, member id). A count may be too low
        until `_least` refreshes it."""
        self._task_ids: dict[str, set[TaskId]] = {worker.process_id: set() for worker in workers}
        """Each process's tasks so far, in any role."""
        self._before: dict[TaskRole, dict[TaskId, list[str]]] = {
            role: defaultdict(list) for role in TaskRole
        }
        for worker in workers:
            self._members[worker.process_id].append((0, worker.member_id))
            for (role, name), number in worker.tasks:
                self._before[role][name, number].append(worker.member_id)

    def _give(self, member_id: str, work: SubtopologyRole, task_id: TaskId, fair: _Fair) -> None:
        tasks = self.tasks[member_id]
        tasks.add((work, task_id[1]))
        self._task_ids[self._process_of[member_id]].add(task_id)
        fair.got(len(tasks))

    def assign_active(self, sizes: Mapping[str, int]) -> None:
        """Choose for each task the member that runs it as the active task. The member that ran it
        before is preferred to one that had it as a standby, because it has all of the task's state.
        `sizes` has each subtopology's number of tasks."""
        fair = _Fair(sum(sizes.values()), len(self.tasks))
        left = {name: list(range(size)) for name, size in sorted(sizes.items())}
        for role in TaskRole:
            before = self._before[role]
            for name, numbers in left.items():
                work = SubtopologyRole(TaskRole.ACTIVE, name)
                left[name] = [n for n in numbers if not self._keep(work, (name, n), before, fair)]
        for name, numbers in left.items():
            self._spread(SubtopologyRole(TaskRole.ACTIVE, name), numbers, 1, fair)

    def _keep(
        self,
        work: SubtopologyRole,
        task_id: TaskId,
        before: Mapping[TaskId, Iterable[str]],
        fair: _Fair,
    ) -> bool:
        """Give the task to the least loaded member that had it before and is below its fair share.
        Return whether there was one."""
        if task_id not in before:
            return False
        found = [
            (len(self.tasks[member_id]), member_id)
            for member_id in before[task_id]
            if len(self.tasks[member_id]) < fair.most
            and task_id not in self._task_ids[self._process_of[member_id]]
        ]
        if found:
            self._give(min(found)[1], work, task_id, fair)
        return bool(found)

    def assign_standby(self, sizes: Mapping[str, int], copies: int) -> None:
        """Assign up to `copies` standbys for each task. A process holds a task at most once, so
        there may be fewer."""
        total = sum(map(len, self.tasks.values())) + copies * sum(sizes.values())
        fair = _Fair(total, len(self.tasks))
        for name, size in sorted(sizes.items()):
            work, left = SubtopologyRole(TaskRole.STANDBY, name), defaultdict[int, list[int]](list)
            for number in range(size):
                needed, task_id = copies, (name, number)
                for before in self._before.values():
                    while needed and self._keep(work, task_id, before, fair):
                        needed -= 1
                left[needed].append(number)
            for needed, numbers in sorted(left.items()):
                self._spread(work, numbers, needed, fair)

    def _least(self, process_id: str) -> str:
        """Return the id of the process's member with the fewest tasks."""
        heap = self._members[process_id]
        while heap[0][0] < len(self.tasks[heap[0][1]]):
            member_id = heap[0][1]
            heapreplace(heap, (len(self.tasks[member_id]), member_id))
        return heap[0][1]

    def _spread(
        self, work: SubtopologyRole, numbers: Iterable[int], copies: int, fair: _Fair
    ) -> None:
        """Assign each of the tasks with the partition numbers `numbers` to `copies` processes
        (application instances), in the subtopology and role that `work` names. The least loaded
        processes that do not have the task yet are chosen."""
        if not copies:
            return
        task_ids, members = self._task_ids, self._members
        heap = [(len(task_ids[each]) / len(members[each]), each) for each in members]
        heapify(heap)
        for number in numbers:
            needed, seen, task_id = copies, [], (work.subtopology, number)
            while needed and heap:
                process_id = heappop(heap)[1]
                if task_id not in task_ids[process_id]:
                    self._give(self._least(process_id), work, task_id, fair)
                    needed -= 1
                seen.append(process_id)
            for each in seen:
                heappush(heap, (len(task_ids[each]) / len(members[each]), each))
