"""The streams assignor `sticky`, which spreads tasks evenly, and keeps them where their state is.

Tasks are divided among the processes (application instances), in proportion to their members
(threads), and then among the members of each process. At both levels the stateful active tasks
come first, so that they are balanced by themselves: they need the disks, and are slow to move. The
stateless ones then even out the number of all active tasks. Standbys are balanced by themselves.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from functools import cache
from heapq import heapify, heappop, heappush
from typing import NamedTuple

from partitions.broker.coordinators.groups.streams.tasks import (
    SubtopologyRole,
    TaskId,
    TaskRole,
    Tasks,
)

ON_DISK = len(TaskRole)
"""The rank of a process that has a task's state only in its state directory."""

type _Candidates = dict[TaskId, dict[str, int]]
"""For each task, the processes or members that have its state, each with a rank: its previous
`TaskRole`, or ON_DISK. The best candidate comes first."""


class StreamsWorker(NamedTuple):
    """What the assignor knows about one member of a streams group."""

    member_id: str
    process_id: str
    tasks: Tasks = frozenset()
    """The previous target assignment, which the assignor tries to keep."""
    offsets: Mapping[TaskId, int] = {}
    """The changelog offsets of the state that the member has reported."""


def assign_sticky(
    workers: Sequence[StreamsWorker],
    sizes: Mapping[str, int],
    stateful: Collection[str],
    standbys: int,
) -> dict[str, Tasks]:
    """Assign active and standby tasks, and return them by member id.

    `sizes` has each subtopology's number of tasks. Each task of a `stateful` subtopology gets up to
    `standbys` standby copies, in different processes.
    """
    members: dict[str, list[str]] = defaultdict(list)
    for worker in workers:
        members[worker.process_id].append(worker.member_id)
    process_candidates, member_candidates = _candidates(workers)

    tasks = [(name, number) for name, size in sizes.items() for number in range(size)]
    copies = [task for task in tasks if task[0] in stateful] * min(standbys, len(members) - 1)
    processes = _Distribution({name: len(ids) for name, ids in members.items()}, process_candidates)
    processes.assign(tasks, copies, stateful)

    result, in_role = {}, cache(SubtopologyRole)
    for process_id, roles in processes.roles.items():
        threads = _Distribution(
            dict.fromkeys(members[process_id], 1), member_candidates[process_id]
        )
        threads.assign(
            [task for task, role in roles.items() if role is TaskRole.ACTIVE],
            [task for task, role in roles.items() if role is TaskRole.STANDBY],
            stateful,
        )
        for member_id, own in threads.roles.items():
            result[member_id] = frozenset(
                [(in_role(role, name), number) for (name, number), role in own.items()]
            )
    return result


def _candidates(workers: Sequence[StreamsWorker]) -> tuple[_Candidates, dict[str, _Candidates]]:
    """Return the candidates among the processes, and among the members of each process."""
    processes: _Candidates = defaultdict(dict)
    members: dict[str, _Candidates] = defaultdict(dict)
    for rank in TaskRole:
        for worker in workers:
            only_this = {worker.member_id: int(rank)}
            for (role, name), number in worker.tasks:
                if role is rank:
                    processes[name, number].setdefault(worker.process_id, rank)
                    members[worker.process_id][name, number] = only_this
    reports = [
        (offset, task, worker.process_id)
        for worker in workers
        for task, offset in worker.offsets.items()
    ]
    for _, task, process_id in sorted(reports, reverse=True):
        processes[task].setdefault(process_id, ON_DISK)
    return processes, members


class _Fair:
    """How far each owner is above its fair share of `total` tasks, or below it.

    A share is a fraction. Owners round it up for as long as that leaves every other one its share
    rounded down. No share exceeds its owner's limit: a process that runs most tasks can have
    standbys only of the few others.
    """

    def __init__(self, total: int, weights: Mapping[str, int], limits: Mapping[str, int]) -> None:
        rest, all_weights = total, sum(weights.values())
        self._spare = total
        self.excess: dict[str, float] = {}
        for owner in sorted(weights, key=lambda owner: limits[owner] / weights[owner]):
            share = min(limits[owner], rest * weights[owner] / all_weights)
            if share == limits[owner]:
                rest, all_weights = rest - limits[owner], all_weights - weights[owner]
            self.excess[owner] = -share
            self._spare -= int(share)

    def may_take(self, owner: str) -> bool:
        excess = self.excess[owner]
        return excess <= -1 or (excess < 0 and self._spare > 0)

    def add(self, owner: str) -> None:
        self.excess[owner] += 1
        if self.excess[owner] > 0:
            self._spare -= 1


class _Distribution:
    """Divides tasks among owners, which are processes or members, in proportion to `weights`."""

    def __init__(self, weights: Mapping[str, int], candidates: _Candidates) -> None:
        self._weights = weights
        self._candidates = candidates
        self.roles: dict[str, dict[TaskId, TaskRole]] = {owner: {} for owner in weights}

    def assign(
        self, active: list[TaskId], standby: list[TaskId], stateful: Collection[str]
    ) -> None:
        """Fill in `roles`. `standby` lists a task once for each of its copies."""
        self._place([task for task in active if task[0] in stateful], TaskRole.ACTIVE)
        self._place([task for task in active if task[0] not in stateful], TaskRole.ACTIVE)
        self._place(standby, TaskRole.STANDBY)

    def _place(self, tasks: list[TaskId], role: TaskRole) -> None:
        if not tasks or len(self.roles) == 1:
            for own in self.roles.values():
                own.update(dict.fromkeys(tasks, role))
            return
        missing = Counter(tasks)
        earlier = [owner for owner, own in self.roles.items() for r in own.values() if r is role]
        most = len(earlier) + len(missing)
        limits = {owner: most - len(missing.keys() & own) for owner, own in self.roles.items()}
        fair = _Fair(len(earlier) + len(tasks), self._weights, limits)
        for owner in earlier:
            fair.add(owner)
        self._spread(self._keep(missing, role, fair), role, fair)
        if role is TaskRole.STANDBY:
            self._even_out_standbys(fair)

    def _keep(self, missing: Counter[TaskId], role: TaskRole, fair: _Fair) -> list[TaskId]:
        """Give tasks to owners that have their state, up to the fair shares. Return the rest."""
        # By partition before subtopology: an owner with too many keeps some of each subtopology.
        choices = sorted(
            (rank, position, task[1], task, owner)
            for task in missing
            for position, (owner, rank) in enumerate(self._candidates.get(task, {}).items())
            if task not in self.roles[owner]
        )
        kept: dict[tuple[str, int], list[TaskId]] = defaultdict(list)
        for rank, _, _, task, owner in choices:
            if missing[task] and fair.may_take(owner):
                self.roles[owner][task] = role
                fair.add(owner)
                missing[task] -= 1
                kept[owner, rank].append(task)
        # A full owner can keep a further task by passing on one whose state another owner has too.
        # Both have the same rank, so a running task never moves for one that was not running here.
        for rank, _, _, task, owner in choices:
            if missing[task] and task not in self.roles[owner]:
                if self._pass_on(owner, kept[owner, rank], fair):
                    self.roles[owner][task] = role
                    missing[task] -= 1
        return sorted(missing.elements())

    def _pass_on(self, owner: str, tasks: list[TaskId], fair: _Fair) -> bool:
        """Move one of `tasks` to another candidate, if any may take it. Tried tasks are removed
        from the list, because owners only get fuller."""
        while tasks:
            task = tasks.pop()
            for other in self._candidates[task]:
                if fair.may_take(other) and task not in self.roles[other]:
                    self.roles[other][task] = self.roles[owner].pop(task)
                    fair.add(other)
                    return True
        return False

    def _spread(self, tasks: list[TaskId], role: TaskRole, fair: _Fair) -> None:
        """Give each task to the least loaded owner that does not have it yet."""

        def load(owner: str) -> tuple[float, float, str]:
            # Owners that lack a whole task or more take turns, which spreads each subtopology.
            return max(fair.excess[owner], -1), len(self.roles[owner]) / self._weights[owner], owner

        heap = [load(owner) for owner in self.roles]
        heapify(heap)
        for task in tasks:
            tried = []
            while heap:
                owner = heappop(heap)[-1]
                tried.append(owner)
                if task not in self.roles[owner]:
                    self.roles[owner][task] = role
                    fair.add(owner)
                    break
            for owner in tried:
                heappush(heap, load(owner))

    def _even_out_standbys(self, fair: _Fair) -> None:
        """Move standbys to or from each owner that has missed its fair share.

        That happens if the last standbys to place were of tasks that the least loaded owner had.
        """
        for owner in self.roles:
            for other in self.roles:
                if abs(fair.excess[owner]) < 1:
                    break
                taker, giver = sorted((owner, other), key=fair.excess.__getitem__)
                self._move_standbys(giver, taker, fair)

    def _move_standbys(self, giver: str, taker: str, fair: _Fair) -> None:
        if not fair.excess[taker] < 0 < fair.excess[giver]:
            return
        for task, role in reversed(list(self.roles[giver].items())):
            if role is TaskRole.STANDBY and task not in self.roles[taker]:
                self.roles[taker][task] = self.roles[giver].pop(task)
                fair.excess[giver] -= 1
                fair.excess[taker] += 1
                if not fair.excess[taker] < 0 < fair.excess[giver]:
                    break
