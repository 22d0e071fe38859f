"""Kafka's assignor `sticky`: tasks stay where their state is, and are spread evenly.

First come the active tasks, then the standby tasks. Each goes to a member that had it before, as
long as this one has not got its fair share; what is left goes to the processes with the fewest
tasks for their number of members.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from heapq import heapify, heappop, heappush, heapreplace
from typing import NamedTuple, TypeAlias

from partitions.coordinators.groups.streams.tasks import SubtopologyRole, Task, TaskRole, Tasks

TaskId: TypeAlias = tuple[str, int]
"""Subtopology and partition."""


class StreamsWorker(NamedTuple):
    """A member as seen by the assignor."""

    member_id: str
    process_id: str
    tasks: Tasks = frozenset()
    """Its last target assignment."""


def assign_sticky(
    workers: Sequence[StreamsWorker],
    sizes: Mapping[str, int],
    stateful: Collection[str],
    standbys: int,
) -> dict[str, Tasks]:
    """Tasks by member id. `sizes`: the number of tasks by subtopology; `standbys`: copies of each
    task of a `stateful` one."""
    sharing = _Sharing(workers)
    sharing.assign_active(sizes)
    if standbys:
        copied = {name: size for name, size in sizes.items() if name in stateful}
        sharing.assign_standby(copied, standbys)
    return {member_id: frozenset(tasks) for member_id, tasks in sharing.tasks.items()}


class _Fair:
    """The most that a member should have, so that all have nearly the same."""

    __slots__ = ("_members", "_tasks", "most")

    def __init__(self, tasks: int, members: int) -> None:
        self._tasks = tasks
        self._members = members
        self.most = -(-tasks // members) if members else 0

    def got(self, number: int) -> None:
        """A member has so many now. If it is full, the others share the rest."""
        if number == self.most and self._members > 1:
            self._tasks -= number
            self._members -= 1
            self.most = -(-self._tasks // self._members)


class _Sharing:
    def __init__(self, workers: Sequence[StreamsWorker]) -> None:
        self.tasks: dict[str, set[Task]] = {worker.member_id: set() for worker in workers}
        self._process_of = {worker.member_id: worker.process_id for worker in workers}
        self._members: dict[str, list[tuple[int, str]]] = defaultdict(list)
        """The members of each process as a heap, by a number of tasks that they had."""
        self._task_ids: dict[str, set[TaskId]] = {worker.process_id: set() for worker in workers}
        """What each process has."""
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
        """The former owner is better than any member with a copy: it has all of the state."""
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
        """Give it to a member that had it before, if one can take it."""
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
        """A process has one copy at most, so there may be fewer."""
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
        """The member of the process with the fewest tasks."""
        heap = self._members[process_id]
        while heap[0][0] < len(self.tasks[heap[0][1]]):
            member_id = heap[0][1]
            heapreplace(heap, (len(self.tasks[member_id]), member_id))
        return heap[0][1]

    def _spread(
        self, work: SubtopologyRole, numbers: Iterable[int], copies: int, fair: _Fair
    ) -> None:
        """Give copies of each to the processes with the least load."""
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
