"""When groups are ticked: not because the loop is late."""

from dataclasses import dataclass
from typing import Any

from raftlog.core import Timing
from raftlog.engine.timers import TickSchedule
from raftlog.testing.reactor import VirtualReactor
from raftlog.types import Role

TIMING = Timing(heartbeat_us=100, election_min_us=600, election_max_us=1_200)


@dataclass(eq=False)
class Group:
    id: int
    node: Node
    closed: bool = False
    offline: str = ""


@dataclass
class Node:
    """As much of one as a schedule looks at."""

    deadline: int | None
    role: Role = Role.FOLLOWER
    confirmed: bool = False
    term: int = 0


class World:
    """A schedule, and the groups that it ticked; a tick begins a campaign."""

    def __init__(self) -> None:
        self.reactor = VirtualReactor(1)
        self.process = self.reactor.process("node")
        self.schedule = TickSchedule(self.process, self._tick, lambda group: True, TIMING)
        self.ticked: list[int] = []

    def _tick(self, group: Any, now_us: int) -> None:
        self.ticked.append(group.id)
        if group.node.role is Role.FOLLOWER:
            group.node.role = Role.PRE_CANDIDATE
        group.node.deadline = now_us + 5_000

    def group(self, number: int, deadline: int) -> Any:
        group = Group(number, Node(deadline))
        self.schedule.update(group)  # type: ignore[arg-type]
        return group


def test_what_arrived_while_the_loop_stood_still_comes_before_the_deadlines() -> None:
    world = World()
    heard, silent = world.group(1, 500), world.group(2, 500)
    world.process.pause(3_000)
    world.process.deliver_at(2_000, lambda: setattr(heard.node, "deadline", 3_700))
    world.reactor.run_until(3_050)
    assert world.ticked == []
    world.reactor.run_until(3_600)
    assert world.ticked == [silent.id]
    world.reactor.run_until(3_700)
    assert world.ticked == [silent.id, heard.id]


def test_a_loop_that_is_late_every_time_judges_each_deadline_a_turn_later() -> None:
    world = World()
    world.group(1, 500)
    for turn in range(1, 4):
        world.process.pause(1_000 * turn)
        world.reactor.run_until(1_000 * turn)
    assert world.ticked == [1]
