"""Who campaigns at once, and who waits."""

from types import SimpleNamespace
from typing import Any

from raftlog.core import Timing
from raftlog.engine.campaigns import HOPELESS_MAX, SLOTS, SLOTS_MIN, SLOTS_SLOW, Campaigns
from raftlog.engine.group import NEVER_US
from raftlog.types import METADATA_GROUP, Role

TIMING = Timing(heartbeat_us=100, election_min_us=600, election_max_us=1_200)


class World:
    """Groups that ask to campaign, and do so when they may."""

    def __init__(self) -> None:
        self.hopeless: set[int] = set()
        self.campaigns = Campaigns(self.ask, lambda group: group.id not in self.hopeless, TIMING)
        self.begun: list[Any] = []

    def ask(self, group: Any, now_us: int) -> None:
        if self.campaigns.admit(group, now_us):
            group.node.role = Role.PRE_CANDIDATE
            self.begun.append(group)

    def groups(self, *numbers: int, written: int = NEVER_US, first: bool = False) -> list[Any]:
        """That ask at time 0."""
        found = []
        for number in numbers:
            node = SimpleNamespace(role=Role.FOLLOWER, confirmed=False, term=0)
            found.append(
                SimpleNamespace(id=number, node=node, written_us=written, campaigns_first=first)
            )
            self.ask(found[-1], 0)
        return found

    def win(self, group: Any, now_us: int, attempts: int = 1) -> None:
        group.node.role, group.node.confirmed = Role.LEADER, True
        group.node.term += attempts
        self.campaigns.update(group, now_us)


def test_a_campaign_that_ends_quickly_frees_two_slots() -> None:
    world = World()
    groups = world.groups(*range(1, SLOTS + 5))
    assert world.begun == groups[:SLOTS]
    world.campaigns.update(groups[0], 10)
    assert len(world.begun) == SLOTS
    world.win(groups[0], 10)
    assert world.begun == groups[: SLOTS + 2]


def test_those_written_last_leave_the_queue_first_on_the_replica_that_campaigns_first() -> None:
    world = World()
    running = world.groups(*range(1, SLOTS + 1))
    second = world.groups(100, written=9)
    idle = world.groups(101)
    idle[0].campaigns_first = True
    world.ask(idle[0], 1)
    older = world.groups(102, written=3, first=True)
    newer = world.groups(103, written=7, first=True)
    for group in running[:2]:
        world.win(group, 10)
    assert world.begun[SLOTS:] == [*newer, *older, *idle, *second]
    assert not newer[0].campaigns_first


def test_slow_ones_that_were_repeated_halve_the_slots_down_to_the_least() -> None:
    world = World()
    groups = world.groups(*range(1, 3 * SLOTS))
    slow = TIMING.election_max_us
    for number, group in enumerate(groups[: SLOTS - SLOTS_MIN], 1):
        world.win(group, slow * number, attempts=2)
        assert len(world.begun) == SLOTS
    world.win(groups[SLOTS - SLOTS_MIN], slow * SLOTS, attempts=2)
    assert len(world.begun) == SLOTS + 1


def test_slow_ones_that_are_won_at_once_keep_many_slots() -> None:
    world = World()
    world.groups(*range(1, 10 * SLOTS_SLOW))
    now_us = 0
    for won in range(3 * SLOTS_SLOW):
        now_us += TIMING.election_max_us
        world.win(world.begun[won], now_us)
    assert len(world.campaigns.under_way) in (SLOTS_SLOW, SLOTS_SLOW + 1)


def test_one_without_answers_holds_up_the_others_for_a_while_only() -> None:
    world = World()
    groups = world.groups(*range(1, SLOTS + 2))
    world.campaigns.update(groups[0], 2 * TIMING.election_max_us - 1)
    assert groups[-1] not in world.begun
    for group in groups[:-1]:
        world.campaigns.update(group, 2 * TIMING.election_max_us)
    assert groups[-1] in world.begun


def test_the_metadata_group_and_those_who_cannot_win_take_no_slots() -> None:
    world = World()
    world.hopeless = set(range(1_000, 1_000 + HOPELESS_MAX))
    alone = world.groups(*world.hopeless)
    groups = world.groups(*range(1, SLOTS + 2))
    metadata = world.groups(METADATA_GROUP)
    assert world.begun == [*alone, *groups[:-1], *metadata]


def test_most_of_those_who_cannot_win_wait_for_a_connection() -> None:
    world = World()
    world.hopeless = set(range(1, HOPELESS_MAX + 4))
    groups = world.groups(*world.hopeless)
    assert world.begun == groups[:HOPELESS_MAX]
    world.campaigns.forget(groups[-1], 1)
    assert world.campaigns.reconnected() == groups[HOPELESS_MAX:-1]
    assert world.campaigns.reconnected() == []


def test_a_group_that_is_removed_frees_its_slot_or_waits_no_more() -> None:
    world = World()
    groups = world.groups(*range(1, SLOTS + 3))
    world.campaigns.forget(groups[-2], 1)
    world.campaigns.forget(groups[0], 1)
    assert world.begun == [*groups[:SLOTS], groups[-1]]


def test_a_campaign_that_has_become_hopeless_gives_up_its_slot() -> None:
    world = World()
    groups = world.groups(*range(1, SLOTS + 3))
    world.hopeless = {1}
    world.campaigns.update(groups[0], TIMING.election_max_us)
    assert world.begun == groups[:-1]
