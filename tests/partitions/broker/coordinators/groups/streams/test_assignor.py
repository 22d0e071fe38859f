from collections import Counter
from random import Random

import pytest

from partitions.broker.coordinators.groups.streams.assignor import StreamsWorker, assign_sticky
from partitions.broker.coordinators.groups.streams.tasks import TaskRole, Tasks, claims
from tests.partitions.broker.coordinators.groups.streams.application import active, tasks


def workers(*processes: int, **before: Tasks) -> list[StreamsWorker]:
    """Processes with so many members each, called a0, a1, b0 and so on."""
    return [
        StreamsWorker(f"{process}{number}", process, before.get(f"{process}{number}", frozenset()))
        for process, members in zip("abcdefgh", processes, strict=False)
        for number in range(members)
    ]


def numbers(found: dict[str, Tasks], role: TaskRole) -> dict[str, int]:
    return {
        member_id: sum(work.role is role for work, _ in each) for member_id, each in found.items()
    }


def test_members_get_equal_numbers_of_tasks() -> None:
    found = assign_sticky(workers(1, 2), {"0": 4, "1": 3}, (), 0)
    assert sorted(numbers(found, TaskRole.ACTIVE).values()) == [2, 2, 3]
    assert frozenset().union(*found.values()) == active("0", 0, 1, 2, 3) | active("1", 0, 1, 2)


def test_tasks_stay_where_they_are() -> None:
    sizes = {"0": 8, "1": 8}
    before = assign_sticky(workers(1, 1, 1), sizes, ("1",), 1)
    assert assign_sticky(workers(1, 1, 1, **before), sizes, ("1",), 1) == before
    after = assign_sticky(workers(1, 1, 1, 1, **before), sizes, ("1",), 1)
    assert set(numbers(after, TaskRole.ACTIVE).values()) == {4}
    for member_id, had in before.items():
        kept = {task for task in after[member_id] if task[0].role is TaskRole.ACTIVE}
        assert kept <= had, "only the new member gets tasks"


def test_a_member_with_a_copy_of_the_state_takes_over() -> None:
    copy = tasks(TaskRole.STANDBY, "0", 1)
    found = assign_sticky(workers(1, 1, b0=copy), {"0": 2}, ("0",), 0)
    assert found == {"a0": active("0", 0), "b0": active("0", 1)}


def test_copies_are_in_other_processes() -> None:
    found = assign_sticky(workers(2, 2, 1), {"0": 4, "1": 5}, ("0",), 2)
    assert numbers(found, TaskRole.STANDBY).values()
    assert sum(numbers(found, TaskRole.STANDBY).values()) == 2 * 4, "only of tasks with state"
    processes = Counter(
        claim
        for member_id, each in found.items()
        for claim in claims(member_id[0], each)
        if len(claim) == 3  # type: ignore[arg-type]
    )
    places = sum(map(len, found.values()))
    assert len(processes) == places, "no process has a task twice"


def test_there_are_no_more_copies_than_other_processes() -> None:
    found = assign_sticky(workers(3, 1), {"0": 4}, ("0",), 2)
    assert sum(numbers(found, TaskRole.STANDBY).values()) == 4
    assert assign_sticky([], {"0": 4}, ("0",), 2) == {}


@pytest.mark.parametrize("seed", range(40))
def test_state_stays_balanced_while_instances_come_and_go(seed: int) -> None:
    random = Random(seed)
    sizes = {name: random.randint(1, 12) for name in "012"}
    stateful, threads, copies = random.sample("012", 2), random.randint(1, 3), random.randint(0, 2)
    kinds = [(TaskRole.ACTIVE, stateful), (TaskRole.ACTIVE, sizes), (TaskRole.STANDBY, stateful)]
    found: dict[str, Tasks] = {}
    for _ in range(8):
        running = [threads * up for up in random.sample([1, 1, 1, 1, 0, 0, 0], 4)]
        found = assign_sticky(workers(*running, **found), sizes, stateful, copies)
        assert assign_sticky(workers(*running, **found), sizes, stateful, copies) == found
        for role, names in kinds:
            members, processes = Counter[str](), Counter[str]()
            for member, own in found.items():
                members[member] = sum(w.role is role and w.subtopology in names for w, _ in own)
                processes[member[0]] += members[member]
            for counts in (members.values(), processes.values()):
                assert max(counts) - min(counts) <= 1


@pytest.mark.parametrize("threads", [(1, 1, 6), (1, 3, 6), (1, 2, 5), (1, 1, 1, 6)])
def test_standbys_stay_where_they_are_beside_a_much_larger_instance(threads) -> None:
    for size in range(1, 20):
        found = assign_sticky(workers(*threads), {"0": size}, "0", 1)
        assert assign_sticky(workers(*threads, **found), {"0": size}, "0", 1) == found


def test_a_new_instance_gets_half_of_each_subtopology() -> None:
    sizes = dict.fromkeys("012", 6)
    alone = assign_sticky(workers(1), sizes, "12", 0)
    found = assign_sticky(workers(1, 1, **alone), sizes, "12", 0)
    assert Counter(work.subtopology for work, _ in found["b0"]) == dict.fromkeys(sizes, 3)


@pytest.mark.parametrize(
    ("running", "a", "b"),
    [
        pytest.param((), {2: 9, 3: 9}, {0: 9, 1: 9}, id="separate state"),
        pytest.param((), {0: 1, 1: 1, 2: 9, 3: 9}, dict.fromkeys(range(4), 5), id="newer state"),
        pytest.param((), dict.fromkeys(range(4), 9), {0: 1, 1: 1}, id="a stopped last"),
        pytest.param((0, 1, 2, 3), {}, {0: 1, 1: 1}, id="b returns"),
        pytest.param((2, 3), {}, {2: 9, 3: 9}, id="running tasks stay"),
    ],
)
def test_tasks_go_to_the_reported_state(running, a, b) -> None:
    reporting = [
        worker._replace(offsets={("0", number): offset for number, offset in offsets.items()})
        for worker, offsets in zip(workers(1, 1, a0=active("0", *running)), (a, b), strict=True)
    ]
    found = assign_sticky(reporting, {"0": 4}, ("0",), 0)
    assert found == {"a0": active("0", 2, 3), "b0": active("0", 0, 1)}


def test_one_thread_reports_the_state_of_its_process() -> None:
    first, *others = workers(2, 2)
    first = first._replace(offsets={("0", 1): 9, ("0", 3): 9})
    found = assign_sticky([first, *others], {"0": 4}, ("0",), 0)
    assert found["a0"] | found["a1"] == active("0", 1, 3)
