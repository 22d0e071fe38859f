"""The command: one system after the other is filled, warmed up, and measured."""

import signal
import tempfile
import time
from collections.abc import Awaitable, Callable
from contextlib import closing
from pathlib import Path
from statistics import median

import click
import trio

from bench.cluster import cpu_of
from bench.goals import brokers
from bench.goals.builds import COMPILED, PLAIN, RELEASE
from bench.goals.systems import System, Turn
from bench.isolation import writer
from bench.isolation.loads import Loads
from bench.rounds import Figures
from bench.table import say
from jepsen.clients.client import Unsuitable

SETTLE_S = 2.0
"""A trial goes on for this long after its load, so that it includes the elections that follow."""
WARM_UP_S = 30.0
"""For each uncounted trial, Kafka first gets small writes for this long, so that its JVM compiles
the path of the unrelated producer too."""
Load = Callable[[Loads], Awaitable[None]]
LOADS: dict[str, Load] = {
    "members start and stop": Loads.start_members,
    "a UI reads everything": Loads.read_everything,
    "topics are deleted": Loads.delete_topics,
}


async def _trial(
    system: System, loads: Loads, load: Load, longest_wait_s: Callable[[], float]
) -> Figures:
    epochs = await loads.leader_epochs()
    longest_wait_s()
    cpu_before_s = sum(map(cpu_of, system.pids))
    began = time.monotonic()
    await load(loads)
    took_s = time.monotonic() - began
    await trio.sleep(SETTLE_S)
    return {
        "longest_write_s": longest_wait_s(),
        "elections": len(epochs.items() - (await loads.leader_epochs()).items()),
        "took_s": took_s,
        "cpu_s": sum(map(cpu_of, system.pids)) - cpu_before_s,
    }


async def measure(
    system: System, scale: float, warm_ups: int, trials: int
) -> dict[str, list[Figures]]:
    """Return the counted trials of each load."""
    found: dict[str, list[Figures]] = {name: [] for name in LOADS}
    with closing(Loads(system.address, scale)) as loads:
        await loads.create_kept_topics()
        with writer.writing(system.address) as longest_wait_s:
            for number in range(warm_ups + trials):
                await loads.refill()
                await trio.sleep(SETTLE_S)
                for name, load in LOADS.items():
                    figures = await _trial(system, loads, load, longest_wait_s)
                    say(f"  {name}", **figures, counted=number >= warm_ups)
                    found[name].append(figures)
    return {name: each[warm_ups:] for name, each in found.items()}


@click.command(
    epilog="Example: python -m bench.isolation plain --scale 0.1 --trials 1",
    context_settings={"show_default": True},
)
@click.argument("sides", nargs=-1, type=click.Choice([COMPILED, PLAIN, RELEASE, brokers.KAFKA]))
@click.option("--scale", type=click.FloatRange(0.01, 10), default=1.0, help="Multiplies all sizes.")
@click.option("--trials", type=click.IntRange(1), default=3, help="Counted trials of each load.")
@click.option("--warm-ups", type=click.IntRange(0), default=2, help="Kafka's uncounted trials.")
def main(sides: tuple[str, ...], scale: float, trials: int, warm_ups: int) -> None:
    """Measure elections and an unrelated producer's longest wait during bursts of other work.

    The cluster has 2,000 partitions, 3,000 groups and 60,000 offsets. Without SIDES, the compiled
    build and Kafka are measured.
    """
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for side in sides or (COMPILED, brokers.KAFKA):
        click.echo(f"starting {side}")
        try:
            with (
                tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory,
                brokers.start(side, Path(directory)) as system,
            ):
                uncounted = warm_ups if side == brokers.KAFKA else 0
                for _ in range(uncounted):
                    brokers.requests(Turn(system, WARM_UP_S, waits=False))
                results = trio.run(measure, system, scale, uncounted, trials)
        except Unsuitable as error:
            click.echo(f"{side} was not measured: {error}")
            continue
        for name, found in results.items():
            waits_s = [each["longest_write_s"] for each in found]
            say(
                f"{side}: {name}",
                elections=sum(each["elections"] for each in found),
                longest_write_s=max(waits_s),
                in_median_trial_s=median(waits_s),
            )


def bench_isolation() -> None:
    """Run as a part of `bench.run`."""
    main.main([], "python -m bench.isolation", standalone_mode=False)
