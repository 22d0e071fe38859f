"""Defines the scenarios of `quorate jepsen simulate`: named schedules of faults, each with a
purpose and perhaps a background task."""

from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from random import Random
from types import MappingProxyType
from typing import Final, NamedTuple

from jepsen.faults.schedule import Span
from jepsen.simulated import (
    background_tasks,
    delays,
    draw,
    mistakes,
    operator,
    rejoining,
    scripts,
    store,
)
from jepsen.simulated.background_tasks import BackgroundTask
from jepsen.simulated.context import SimulatedContext
from jepsen.simulated.life import brokers as life_brokers
from jepsen.simulated.life import schedule as life
from jepsen.simulated.schedule import CALM_S, ScheduledFault, in_turn, overlapping

NODES: Final = ("1", "2", "3")
ENDS: Final = ("power:one", "kill:one")
DEPOSED: Final = (*ENDS, "partition:one", "pause:one", "restart")
"""Faults that make a broker lose its leaderships."""
INVOLVED: Final = ("leader", "coordinator", "transactions")
"""The roles of the brokers that a transaction needs: a partition's leader, the group coordinator
and the transaction coordinator."""
SUPERSEDED: Final = (*DEPOSED, "partition:unheard", "partition:link")
"""Faults that depose a leader, including some after which it may not know that it was replaced."""
SHARING: Final = ("leader", "coordinator", "shares")
"""The roles of the brokers that a share group needs: a partition's leader, the group coordinator
and the share coordinator."""
STORM: Final = (*ENDS, "partition:one", "partition:unheard", "partition:link", "pause:one")


class Scenario(NamedTuple):
    """A kind of simulated run: how its faults are drawn, what runs beside them, and how the cluster
    is set up."""

    steps: Callable[[Random], Iterable[ScheduledFault]]
    background_task: BackgroundTask | None = None
    workloads: Sequence[str] = ("queue",)
    """The scenario runs these workloads unless the user chooses others."""
    calm_s: float = 0.0
    """The clients keep working for this long after the last fault."""
    compacted: bool = False
    """If True, the topic is compacted. That applies only to the workload `share`, whose records
    then get keys."""
    settings: Mapping[str, str] = MappingProxyType({})
    """The scenario adds these settings to every broker."""
    cold: bool = False
    """If True, odd seeds also evict the page cache of all brokers (`disk-cold`) for as long as the
    other faults run."""
    brokers: int = 3
    """The cluster has this many brokers. The first three are the initial voters of the metadata
    quorum."""
    light: bool = False
    """If True, the workload has only a few slow clients, so that the simulation spends its CPU time
    on what else the scenario runs, such as a scripted sequence of faults."""
    prepare: Callable[[SimulatedContext], Awaitable[None]] | None = None
    """Runs after the brokers have started, and before the workload's topic is created."""
    script: Callable[[SimulatedContext], Awaitable[None]] | None = None
    """Drives the cluster step by step into a situation that random faults seldom reach. It runs
    after the scheduled faults, while the clients are still working."""


def _to_each(faults: Sequence[str], random: Random) -> list[str]:
    """Return one fault for every broker, each picked at random from `faults`, as strings like
    `kill 2`. The brokers come in random order."""
    return [f"{random.choice(faults)} {node}" for node in random.sample(NODES, len(NODES))]


def _power(random: Random) -> Iterator[ScheduledFault]:
    """All brokers lose power simultaneously, three times, and restart one by one.

    Their disks are slow before the power loss, so that there is a lot of unsynced data.
    """
    for at_s in (0.5, 4.0, 7.5):
        yield ScheduledFault(at_s, f"disk-slow:{random.choice(('majority', 'all'))}", 1)
        end_s = at_s + random.uniform(0.3, 0.9)
        yield from (
            ScheduledFault(end_s, f"power:one {node}", random.uniform(0, 2)) for node in NODES
        )


def _behind(random: Random) -> Iterator[ScheduledFault]:
    """Yield the faults of the scenario `behind`: a broker is down for 1.5 s, twice, and each time a
    further power failure hits the cluster while it catches up.

    The scenario's background task deletes records meanwhile. So the broker misses entries that the
    leader no longer has, and must catch up from a snapshot.
    """
    for at_s in (0.0, 4.0):
        yield ScheduledFault(at_s, f"power:one {random.choice(NODES)}", 1.5)
        yield ScheduledFault(at_s + 1.5 + random.uniform(0, 1), "power", random.uniform(0, 1))


def _rot(random: Random) -> Iterator[ScheduledFault]:
    """Yield faults that flip bits in a replica's files, each while a broker is down after a kill or
    a power failure."""
    for number in range(4):
        at_s = 2.5 * number + random.uniform(1, 2)
        yield ScheduledFault(at_s, f"{random.choice(ENDS)} {random.choice(NODES)}", 1)
        yield ScheduledFault(at_s + random.uniform(0, 1), "rot", 0)


def _tiered(random: Random) -> Iterator[ScheduledFault]:
    """Yield the faults of a test of tiered storage: leaders are deposed while the object store
    fails. The test is short, so all these faults overlap."""
    for at_s in (0.3, 1.2):
        yield ScheduledFault(at_s + random.uniform(0, 0.3), "bucket", random.uniform(0.4, 0.9))
    for at_s in (0.5, 1.1):
        fault = random.choice((*SUPERSEDED, "transfer:one"))
        whom = random.choice(("leader", "leader", "controller"))
        yield ScheduledFault(
            at_s + random.uniform(0, 0.4), f"{fault} {whom}", random.uniform(0.2, 1)
        )


def _operator(random: Random) -> Iterator[ScheduledFault]:
    """Yield a few ordinary faults, and in most runs one of an operator's mistakes with a data
    directory."""
    for at_s in (0.2, 1.0, 1.8):
        fault = random.choice((*SUPERSEDED, "disk-slow:one"))
        whom = random.choice(("leader", "controller", str(random.randint(1, operator.BROKERS))))
        yield ScheduledFault(
            at_s + random.uniform(0, 1), f"{fault} {whom}", random.uniform(0.2, 1.5)
        )
    mistake = random.choice((*mistakes.NAMES, "", ""))
    if mistake:
        node = operator.BROKERS if mistake == mistakes.COPY else random.randint(1, operator.BROKERS)
        yield ScheduledFault(
            random.uniform(0.3, 1.2), f"{mistake} {node}", random.uniform(0.7, 1.5)
        )


def _turns(
    faults: Sequence[str], lasts_s: Span, calm_s: Span = CALM_S
) -> Callable[[Random], Iterator[ScheduledFault]]:
    return lambda random: in_turn(faults, random, lasts_s, calm_s)


_SCRIPTED: Final = Scenario(lambda random: (), calm_s=1, light=True)
SCRIPTED: Final = {
    "brief-leader": _SCRIPTED._replace(script=scripts.brief_leader),
    "rotten-leader": _SCRIPTED._replace(script=scripts.rotten_leader),
    "lone-voter": _SCRIPTED._replace(script=scripts.lone_voter, brokers=5),
    "hung-leader": _SCRIPTED._replace(script=scripts.hung_leader, brokers=5),
    "empty-voter": _SCRIPTED._replace(script=scripts.empty_voter, brokers=5),
    "no-room": _SCRIPTED._replace(script=scripts.no_space),
    "moved-back": _SCRIPTED._replace(script=scripts.moved_back),
    "preferred-learner": _SCRIPTED._replace(script=scripts.preferred_learner),
    "zombie-producer": _SCRIPTED._replace(script=scripts.zombie_producer),
    "orphaned-upload": Scenario(
        _turns(["bucket:slow"], (0.2, 0.2)), script=scripts.orphaned_upload, calm_s=2
    ),
}
SCENARIOS: Final[dict[str, Scenario]] = {
    "quiet": Scenario(_turns([], (0, 0)), calm_s=2),
    "leader": Scenario(_turns(["power:one"], (0.1, 3))),
    "controller": Scenario(_turns(["kill:one controller"], (0.1, 3))),
    "rolling": Scenario(lambda random: in_turn(_to_each(ENDS, random), random, (0.1, 3))),
    "restarts": Scenario(lambda random: in_turn(_to_each(["restart"], random), random, (0, 1))),
    "power": Scenario(_power),
    "cut": Scenario(_turns(["partition:one"] * 2, (1, 4))),
    "one-way": Scenario(_turns(["partition:unheard", "partition:deaf"], (1, 3))),
    "link": Scenario(
        _turns(["partition:link controller"] * 2, (7, 9), (6, 6)),
        background_tasks.reach_always,
        calm_s=6,
    ),
    "blackout": Scenario(
        _turns(["partition:all"] * 2, (1, 20), (6, 6)), background_tasks.reach_healed, calm_s=6
    ),
    "slow-disk": Scenario(_turns(["disk-slow:one"] * 2, (2, 2))),
    "cold": Scenario(
        lambda random: [
            ScheduledFault(0, "disk-cold:all", 10),
            *in_turn(["partition:one", "transfer:majority"] * 2, random, (1, 2), (0.2, 1)),
        ]
    ),
    "sync-error": Scenario(_turns(["disk-error:one"], (2, 4))),
    "pause": Scenario(_turns(["pause:one"] * 2, (1, 3))),
    "behind": Scenario(_behind, background_tasks.trim, cold=True),
    "idle": Scenario(
        lambda random: in_turn(_to_each(ENDS, random)[:1], random, (0.1, 3), (2, 3)),
        background_tasks.rest,
    ),
    "topics": Scenario(_turns(["power:one controller"] * 5, (0, 2)), workloads=["admin"]),
    "disk-full": Scenario(_turns(["disk-full:one"], (3, 4)), workloads=["queue", "admin"]),
    "disks-full": Scenario(_turns(["disk-full:all"], (3, 4)), workloads=["queue", "admin"]),
    "rot": Scenario(_rot),
    "groups": Scenario(
        lambda random: in_turn(
            [f"{random.choice(DEPOSED)} coordinator" for _ in range(5)], random, (0.1, 3)
        ),
        workloads=["offsets", "subscribe", "copy"],
        cold=True,
    ),
    "transactions": Scenario(
        lambda random: overlapping(
            [f"{random.choice(DEPOSED)} {random.choice(INVOLVED)}" for _ in range(6)], random
        ),
        workloads=["copy-once", "txn"],
        cold=True,
    ),
    "share": Scenario(
        lambda random: overlapping(
            [f"{random.choice(SUPERSEDED)} {random.choice(SHARING)}" for _ in range(8)], random
        ),
        workloads=["share"],
        cold=True,
    ),
    "share-letters": Scenario(
        lambda random: in_turn(
            [f"{random.choice(SUPERSEDED)} letters" for _ in range(2)], random, (1, 3)
        ),
        workloads=["share"],
    ),
    "share-compacted": Scenario(
        lambda random: overlapping(
            [f"{random.choice(SUPERSEDED)} {random.choice(SHARING)}" for _ in range(4)], random
        ),
        workloads=["share"],
        compacted=True,
        cold=True,
    ),
    "delays": Scenario(
        delays.steps,
        delays.reassign,
        workloads=["delay"],
        settings=delays.SETTINGS,
        cold=True,
        prepare=delays.prepare,
    ),
    "rejoin": Scenario(
        lambda random: in_turn(
            [f"{random.choice(DEPOSED)} coordinator" for _ in range(3)], random, (0.1, 3)
        ),
        rejoining.rejoin,
        workloads=["offsets"],
    ),
    "compaction": Scenario(
        lambda random: overlapping([_to_each(STORM, random)[0] for _ in range(6)], random),
        workloads=["table"],
        calm_s=1,
        cold=True,
    ),
    "reassign": Scenario(
        lambda random: overlapping([_to_each(DEPOSED, random)[0] for _ in range(8)], random),
        background_tasks.reassign,
        cold=True,
    ),
    "voters": Scenario(
        lambda random: overlapping([_to_each(DEPOSED, random)[0] for _ in range(8)], random),
        store.follow_voters,
        workloads=["admin"],
        settings=store.SETTINGS,
    ),
    "operator": Scenario(
        _operator,
        operator.administer,
        calm_s=0.3,
        settings=operator.SETTINGS,
        brokers=operator.BROKERS,
        light=True,
        prepare=operator.prepare,
    ),
    **SCRIPTED,
    "tiered": Scenario(_tiered, workloads=["queue", "txn"]),
    life.NAME: Scenario(life.draw, settings=life_brokers.SETTINGS, brokers=life_brokers.MACHINES),
    draw.NAME: Scenario(lambda _: (), calm_s=0.5, light=True),  # See `SimulationPlan.draw`.
    "storm": Scenario(
        lambda random: overlapping([_to_each(STORM, random)[0] for _ in range(8)], random)
    ),
}
