"""What a partition of three replicas costs three live brokers, and how soon they serve again.

    python -m bench.partition_costs costs 5000 50000
    python -m bench.partition_costs restart 5000

Every partition has one record. The cluster *serves* when every broker names a running leader for
every partition. Processor time and memory are sums over the brokers. Each cluster is measured by a
process of its own, which runs today's code in the build in question.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import click

from bench.cluster import becomes_idle, cpu_of
from bench.goals.builds import COMPILED, PLAIN, PLAIN_RELEASE, RELEASE, build
from bench.large import brokers
from bench.large.brokers import Brokers, heap_mib
from bench.large.many_partitions import POLL_S, write_to_all
from bench.large.slow_disk import evict
from bench.rounds import Figures, medians
from bench.table import say
from jepsen.clients.client import Unsuitable
from jepsen.systems.quorate_nodes import QUORATE
from partitions.broker.replicas.preferred_leaders import CLIENTS_BACK_US

PARTITIONS_A_TOPIC = 500
FEW = 3
"""The partitions of the cluster whose costs are those of the brokers themselves."""
IDLE_S = 15.0
"""One period of the check for compactions."""
PATIENCE_S_EACH = 0.02
SYNC_S_EACH, RETURN_S_EACH = 0.008, 0.001
"""The longest waits after a start, for each partition."""
SCRAPE_S = 5.0
COSTS = {
    "heap_mib": ("memory, KiB", 1024),
    "idle_processor_s": ("idle, processor us/s", 1e6 / IDLE_S),
    "stopped_s": ("start after a stop, us", 1e6),
    "stopped_processor_s": ("  processor us", 1e6),
    "killed_s": ("start after a kill, us", 1e6),
    "killed_processor_s": ("  processor us", 1e6),
    "failover_s": ("failover, us", 1e6),
    "failover_processor_s": ("  processor us", 1e6),
    "down_processor_s": ("idle with a broker down, processor us/s", 1e6 / IDLE_S),
}
"""By figure: its row, and the factor to the row's unit."""

_build_option = click.option(
    "--build", "side", type=click.Choice([COMPILED, PLAIN]), default=COMPILED, show_default=True
)
_cold_option = click.option(
    "--cold", is_flag=True, help="Drop the files from the page cache before starts and failovers."
)


@click.group(help=__doc__)
def main() -> None:
    os.environ["PYTHONDONTWRITEBYTECODE"] = ""  # starts are measured with compiled modules


@main.command()
@click.argument("sizes", nargs=-1, type=click.IntRange(2 * FEW), required=True)
@_cold_option
@_build_option
def costs(sizes: tuple[int, ...], cold: bool, side: str) -> None:
    """The cost for each partition at these numbers of partitions, beyond that of three brokers with
    next to none; and the last size's as a multiple of the first one's."""
    base, *found = (_measured(side, size, *["--cold"] * cold) for size in (FEW, *sizes))
    click.echo(f"{'':42}" + "".join(f"{size:>10,}" for size in sizes))
    for figure, (name, factor) in COSTS.items():
        row = [
            factor * (figures[figure] - base[figure]) / (size - FEW)
            for size, figures in zip(sizes, found, strict=True)
        ]
        ratio = f"{row[-1] / row[0]:>8.2f} x" if len(row) > 1 and row[0] > 0 else ""
        click.echo(f"{name:42}" + "".join(f"{each:>10,.1f}" for each in row) + ratio)


@main.command()
@click.argument("size", type=click.IntRange(1))
@click.option("--rounds", type=click.IntRange(1), default=3, show_default=True)
@_build_option
def restart(size: int, rounds: int, side: str) -> None:
    """Seconds until all brokers serve after a restart, in turn with the last release in the same
    kind of build."""
    release = RELEASE if side == COMPILED else PLAIN_RELEASE
    found: dict[str, list[Figures]] = {side: [], release: []}
    for _ in range(rounds):
        for name, measured in found.items():
            measured.append(_measured(side, size, "--only-starts", of=name))
    ours, theirs = medians(found[side]), medians(found[release])
    for figure, value in ours.items():
        say(figure, **{side: value, release: theirs[figure]}, ratio=value / theirs[figure])


def _measured(side: str, size: int, *flags: str, of: str = "") -> Figures:
    """`of` names the build that the brokers run, if that is not `side`."""
    of = of or side
    flags += (f"--release={of}",) if of != side else ()
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
        try:
            built = build(side, Path(directory))
        except Unsuitable as error:
            raise click.ClickException(str(error)) from error
        command = [*built.python, "bench.partition_costs", "one", directory, str(size), *flags]
        done = subprocess.run(command, env=built.environment, stdout=subprocess.PIPE, check=False)
    if done.returncode:
        raise click.ClickException(f"{size:,} partitions were not measured with the {of} build")
    figures: Figures = json.loads(done.stdout.splitlines()[-1])
    say(f"{of}, {size:,} partitions", **figures, load=os.getloadavg()[0])
    return figures


@main.command(hidden=True)
@click.argument("directory", type=click.Path(path_type=Path))
@click.argument("size", type=int)
@click.option("--only-starts", is_flag=True)
@click.option("--release", type=click.Choice([RELEASE, PLAIN_RELEASE]))
@_cold_option
def one(directory: Path, size: int, only_starts: bool, release: str | None, cold: bool) -> None:
    """Print the figures of one cluster as JSON."""
    topics = {
        f"many-{first}": min(PARTITIONS_A_TOPIC, size - first)
        for first in range(0, size, PARTITIONS_A_TOPIC)
    }
    program = QUORATE
    if release:  # Only the brokers run its packages: `bench` needs names that these lack.
        os.environ.update(build(release, directory).environment)
        program = (sys.executable, "-m", "cli.main")
    with brokers.running(directory, 3, program=program) as cluster:
        until_served = partial(_until_served, cluster, topics, cold=cold)
        cluster.patience_s += PATIENCE_S_EACH * size
        for topic, partitions in topics.items():
            cluster.create_topic(topic, partitions)
        write_to_all(cluster, topics)
        cluster.shut_down(cluster.nodes)
        figures = until_served("stopped", cluster.heal)
        _settle(cluster, size)
        write_to_all(cluster, topics)
        for node in cluster.nodes:
            cluster.kill(node)
        figures |= until_served("killed", cluster.heal)
        if not only_starts:
            _settle(cluster, size)
            figures["idle_processor_s"] = _idle(cluster)
            figures["heap_mib"] = sum(map(heap_mib, cluster.pids))
            figures |= until_served("failover", lambda: cluster.kill(1))
            becomes_idle(cluster.pids, IDLE_S)
            figures["down_processor_s"] = _idle(cluster)
    click.echo(json.dumps(figures))


def _until_served(
    cluster: Brokers, topics: dict[str, int], name: str, event: Callable[[], None], *, cold: bool
) -> Figures:
    if cold:
        os.sync()
        evict(cluster.directory.glob("*/partitions/*/*"))
    earlier, begin = {pid: cpu_of(pid) for pid in cluster.pids}, time.monotonic()
    event()
    for topic in topics:
        cluster.wait_until_led(topic, POLL_S)
    used = sum(cpu_of(pid) - earlier.get(pid, 0) for pid in cluster.pids)
    return {f"{name}_s": time.monotonic() - begin, f"{name}_processor_s": used}


def _settle(cluster: Brokers, size: int) -> None:
    """After a start, the logs are synced, and leaderships return to preferred replicas."""
    end = time.monotonic() + IDLE_S + SYNC_S_EACH * size
    time.sleep(CLIENTS_BACK_US / 1e6)
    while time.monotonic() < end and max(cluster.metric("quorate_wal_parts")) > 1:
        time.sleep(SCRAPE_S)
    becomes_idle(cluster.pids, 2 * IDLE_S + RETURN_S_EACH * size)


def _idle(cluster: Brokers) -> float:
    """Processor time in IDLE_S."""
    before = sum(map(cpu_of, cluster.pids))
    time.sleep(IDLE_S)
    return sum(map(cpu_of, cluster.pids)) - before


if __name__ == "__main__":
    main()
