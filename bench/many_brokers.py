"""What each broker of a large cluster receives and runs: idle, and through the loss of one.

    python -m bench.many_brokers 10 30 100

The clusters are simulated, with three voters and 30 idle replicas on each broker. Heartbeats have
their default intervals, but brokers catch up with the controller twice a second, to look for
compactions. The figures are counts, whatever the machine. Only plain Python has calls.
"""

import cProfile
import logging
import re
from collections import Counter, defaultdict
from collections.abc import Callable
from typing import NamedTuple
from unittest.mock import patch

import click
import structlog

from partitions.testing import SimCluster
from raftlog.engine import Engine
from raftlog.testing.network import PERFECT
from raftlog.testing.reactor import VirtualProcess
from raftlog.types import ReplicaId

SETTINGS = {"broker.heartbeat.interval.ms": "2000", "broker.session.timeout.ms": "9000"}
PARTITIONS_EACH = 10
WINDOW_US = 500_000
"""All leaders of a lost broker are replaced in this time."""
SETTLE_US = 1_000_000
_NOT_THE_BROKER = re.compile(r"/testing/|many_brokers")


class Counts(NamedTuple):
    """What one broker has received and run in a window."""

    messages: float
    size_bytes: float
    calls: float


def count(cluster: SimCluster) -> dict[int, Counts]:
    """Run the cluster for a window; by node."""
    messages, size_bytes = Counter[int](), Counter[int]()
    profiles = defaultdict[VirtualProcess, cProfile.Profile](cProfile.Profile)
    receive, run = Engine.receive, VirtualProcess._run

    def counted(engine: Engine, sender: ReplicaId, frame: memoryview) -> None:
        messages[engine.me.node] += 1
        size_bytes[engine.me.node] += len(frame)
        receive(engine, sender, frame)

    def profiled(process: VirtualProcess, callback: Callable[[], None]) -> None:
        profiles[process].runcall(run, process, callback)

    with patch.object(Engine, "receive", counted), patch.object(VirtualProcess, "_run", profiled):
        cluster.run(_sleep(cluster, WINDOW_US))
    return {
        each.node: Counts(
            messages[each.node], size_bytes[each.node], _calls(profiles[each.process])
        )
        for each in cluster.running()
        if each.process is not None
    }


def _calls(profile: cProfile.Profile) -> int:
    """Those of the broker's Python functions, without the simulation's."""
    return sum(
        entry.callcount
        for entry in profile.getstats()
        if not isinstance(entry.code, str) and not _NOT_THE_BROKER.search(entry.code.co_filename)
    )


async def _sleep(cluster: SimCluster, duration_us: int) -> None:
    await cluster.sleep(duration_us)


def measure(brokers: int) -> dict[str, Counts]:
    """The counts for each second: in an idle window, and in one that begins with a loss."""
    cluster = SimCluster(1, brokers, voters=(1, 2, 3), settings=SETTINGS, whole_trace=False)
    cluster.world.network.set_quality(PERFECT)
    cluster.start()
    cluster.run(cluster.all_alive())
    partitions = range(PARTITIONS_EACH * brokers)
    cluster.run(cluster.client().create_topic("t", len(partitions), 3))
    cluster.run(_sleep(cluster, SETTLE_US))
    idle = count(cluster)
    cluster.brokers[brokers].kill()
    loss = count(cluster)
    controller = cluster.controller()
    assert controller is not None and all(cluster.leader("t", each) for each in partitions)
    others = [node for node in loss if node != controller.node]

    def mean(counts: dict[int, Counts], nodes: list[int]) -> Counts:
        scale = 1e6 / WINDOW_US / len(nodes)
        return Counts(*[scale * sum(each) for each in zip(*map(counts.get, nodes), strict=True)])

    return {
        "idle, a broker": mean(idle, others),
        "idle, the controller": mean(idle, [controller.node]),
        "loss, a broker": mean(loss, others),
        "loss, the controller": mean(loss, [controller.node]),
    }


@click.command()
@click.argument("sizes", nargs=-1, type=click.IntRange(4, 255), required=True)
def main(sizes: tuple[int, ...]) -> None:
    """Print the counts for each second, for clusters of these numbers of brokers."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.CRITICAL))
    click.echo(f"{'brokers':>7}  {'':22}{'messages':>10}{'bytes':>10}{'calls':>10}")
    for brokers in sizes:
        for name, counts in measure(brokers).items():
            click.echo(f"{brokers:>7}  {name:22}" + "".join(f"{each:>10,.0f}" for each in counts))


if __name__ == "__main__":
    main()
