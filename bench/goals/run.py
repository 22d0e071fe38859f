"""The table's command: it starts the sides of each row, warms them up, and gives them turns."""

import os
import signal
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from itertools import cycle
from pathlib import Path
from typing import Any, NamedTuple

import click

from bench.goals import brokers, builds, report
from bench.goals.brokers import KAFKA, SYNCING_KAFKA
from bench.goals.report import BUILDS, Results, Side
from bench.goals.rows import BY_DEFAULT, FLOOR, HEADLINES, ROWS, Measure, Row
from bench.goals.systems import Key, Systems
from bench.rounds import Figures, is_warm, warm_up
from jepsen.clients.client import Unsuitable

SHORT = 0.4
"""The length of floors' rounds and of our own warm-up, as a share of a round."""
JVM_ROUNDS_MAX = 6
JVM_WARM_UP_S = 600.0
JVM_LOAD_S_MAX = 8.0
"""The length of one load of that warm-up. At full speed, it writes gigabytes."""
HEADLINE_TURNS = 3
"""How many further turns each of the README's loads has in one cycle of that warm-up."""
STEADY_S = 20.0
"""At 10 MB/s, this fills three segments of the write-ahead log."""
ROUND_FACTOR = 4
"""No load is meant to take longer than so many rounds."""
OVERDUE_S = 90
"""A round that takes so much longer than it should is ended."""
Command = Callable[..., None]


class Options(NamedTuple):
    """See `main`."""

    builds: Sequence[str]
    peers: bool
    rounds: int
    round_s: float
    warm_up_s: float
    steady_rounds: int = 3
    steady_s: float = STEADY_S
    warm_rounds: int = JVM_ROUNDS_MAX
    others: bool = True
    syncing_kafka: bool = True


class Overdue(Exception):
    """A round does not end."""


def _overdue(number: int, frame: object) -> None:
    raise Overdue(f"a trial has taken {OVERDUE_S} s longer than it should")


class Run:
    """Rows one after the other. A side that fails is left out for the rest of its row."""

    def __init__(self, names: Sequence[str], options: Options, directory: Path) -> None:
        self._names, self._options, self._systems = names, options, Systems(directory)
        self._began = time.monotonic()
        self.results: Results = {}

    def close(self) -> None:
        """Stop all systems."""
        self._keep_only([])

    def _keep_only(self, keys: list[Key]) -> None:
        try:
            self._systems.keep_only(keys)
        except Exception:
            self._note(f"a system has not stopped properly:\n{traceback.format_exc()}")

    def _keys(self, row: Row) -> dict[str, Key | None]:
        others = [it for it in row.others if it != SYNCING_KAFKA or self._options.syncing_kafka]
        peers = [row.peer, *(others if self._options.others else ())]
        sides = [*self._options.builds, *(peers if self._options.peers else [])]
        ours, theirs = row.start_ours or row.start, (row.start, KAFKA)
        keys: dict[str, Key | None] = {
            side: theirs if side in (KAFKA, SYNCING_KAFKA) else (ours, side) for side in sides
        }
        return keys | ({FLOOR: None} if row.floor else {})

    def measure(self, name: str) -> None:
        """One row. Who begins changes from round to round."""
        row, options = ROWS[name], self._options
        keys = self._keys(row)
        self._keep_only([key for key in keys.values() if key])
        sides = self.results[name] = {side: Side() for side in keys}
        for side, key in keys.items():
            if key is not None:
                with self._guarded(name, side):
                    self._prepare(row, key, side, sides[side])
        order = list(keys)
        for number in range(options.steady_rounds if row.is_steady else options.rounds):
            for side in order[number % len(order) :] + order[: number % len(order)]:
                if not (sides[side].missing or sides[side].failure):
                    with self._guarded(name, side):
                        self._lead_in(row, keys[side], side)
                        sides[side].rounds.append(found := self._counted(row, keys[side], side))
                        self._tell(f"{name}, trial {number + 1}, {side}", row, found)

    def _lead_in(self, row: Row, key: Key | None, side: str) -> None:
        """After the turns of the others, Kafka's first round may have half its rate."""
        if key is not None and key[1] == KAFKA and self._options.warm_up_s:
            self._round(row.measure, key, side, self._options.round_s, waits=False)

    def _counted(self, row: Row, key: Key | None, side: str) -> Figures:
        if key is None and row.floor is not None:
            return self._round(row.floor, None, side, SHORT * self._options.round_s)
        seconds = self._options.steady_s if row.is_steady else self._options.round_s
        return self._round(row.measure, key, side, seconds)

    def _prepare(self, row: Row, key: Key, side: str, results: Side) -> None:
        """A JVM repeats the load until it gets no faster. For the others, once is enough."""
        name, options = key[1], self._options
        if key not in self._systems:
            self._note(f"starting {name}")
            self._systems.start(key)
            if name == KAFKA:
                self._heat(key)
        if not options.warm_up_s:
            return
        if name != KAFKA:
            results.warming = [self._round(row.measure, key, side, SHORT * options.round_s)]
            return
        once = partial(self._round, row.measure, key, side, options.round_s)
        results.warming = warm_up(once, options.warm_rounds)
        results.still_rising = bool(results.warming) and not is_warm(results.warming)

    def _heat(self, key: Key) -> None:
        """A new JVM gets all its loads in turn, so that its compiler has seen every path. Code is
        compiled after so many calls, which small requests reach soonest. The README's loads get
        further turns: with only their equal share of the time, Kafka is still getting faster."""
        loads = [name for name in self._names if ROWS[name].peer == KAFKA]
        headlines = [name for name in loads if name in HEADLINES]
        rows = [ROWS[name] for name in ["requests", *loads, *(headlines * HEADLINE_TURNS)]]
        end = time.monotonic() + self._options.warm_up_s
        for row in cycle(rows):
            if time.monotonic() >= end:
                return
            each_s = min(self._options.warm_up_s / 30, JVM_LOAD_S_MAX)
            seconds = 3 * each_s if row.measure is brokers.requests else each_s
            found = self._round(row.measure, key, KAFKA, seconds, waits=False)
            self._tell(f"warming up {KAFKA}", row, found)

    def _round(
        self, load: Measure, key: Key | None, side: str, seconds: float, *, waits: bool = True
    ) -> Figures:
        turn = self._systems.turn(key, seconds, waits, side)
        signal.alarm(round(ROUND_FACTOR * seconds) + OVERDUE_S)
        try:
            return load(turn) | turn.figures
        except Overdue:
            self._systems.stop(key)  # it might answer later
            raise
        finally:
            signal.alarm(0)

    @contextmanager
    def _guarded(self, name: str, side: str) -> Iterator[None]:
        try:
            yield
        except Unsuitable as error:
            self.results[name][side].missing = str(error)
            self._note(f"{side} is not measured: {error}")
        except Exception, SystemExit:
            self.results[name][side].failure = traceback.format_exc()
            self._note(f"{side} has failed:\n{traceback.format_exc()}")

    def _tell(self, what: str, row: Row, found: Figures) -> None:
        figures = [each.figure for each in row.lines if each.figure in found]
        self._note(f"{what}: " + ", ".join(report.shown(each, found[each]) for each in figures))

    def _note(self, text: str) -> None:
        minutes, seconds = divmod(round(time.monotonic() - self._began), 60)
        click.echo(f"  {minutes}:{seconds:02} {text}", err=True)


def option(name: str, meaning: str, **more: Any) -> Callable[[Command], Command]:
    """An option that a variable of `make` can set too."""
    variable = name.upper().replace("-", "_")
    shown: dict[str, Any] = {"show_default": True, "show_envvar": True}
    return click.option(f"--{name}", envvar=variable, help=meaning, **shown, **more)


@click.command(epilog='Example: make bench ROWS="put gets" BUILDS=plain ROUNDS=3')
@click.argument("rows", nargs=-1, type=click.Choice(list(ROWS)), envvar="ROWS")
@option("builds", "Ours.", type=click.Choice(BUILDS), multiple=True, default=BUILDS)
@option("peers", "Measure Kafka, etcd and the earlier commits.", type=bool, default=True)
@option("rounds", "Trials for each median.", type=click.IntRange(1), default=5)
@option("round-s", "The length of a trial.", type=click.FloatRange(0.1, 60), default=2.0)
@option("steady-rounds", "Trials at a fixed rate.", type=click.IntRange(1), default=3)
@option("steady-s", "Their length.", type=click.FloatRange(0.1, 600), default=STEADY_S)
@option("others", "Also measure a Kafka that syncs, and the last release.", type=bool, default=True)
@option("syncing-kafka", "Without it, --others measures only the release.", type=bool, default=True)
@option(
    "warm-rounds",
    "Kafka repeats each row until it gets no faster, at most so often.",
    type=click.IntRange(0),
    default=JVM_ROUNDS_MAX,
)
@option(
    "warm-up-s",
    "How long a new Kafka is loaded before its first row. 0: no side warms up at all.",
    type=click.FloatRange(0, 3600),
    default=JVM_WARM_UP_S,
)
@option(
    "results",
    "The folder for table.md and rounds.json, which are written after each row.",
    type=click.Path(file_okay=False, path_type=Path),
    default="build/bench",
)
def main(rows: tuple[str, ...], results: Path, **given: Any) -> None:
    """Both builds beside their peers and their floors. Without ROWS, the main table.

    It needs Linux, and the machine for itself. The peers need Java and Maven, Go, a C compiler and
    git's history; one that is missing is named below the table. Data goes to TMPDIR. The exit code
    is 1 if a side has failed; goals that are missed do not change it.
    """
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGALRM, _overdue)
    os.environ["PYTHONDONTWRITEBYTECODE"] = ""  # every round starts a client
    options, names = Options(**given), [name for name in ROWS if name in (rows or BY_DEFAULT)]
    about = (
        f"Commit {builds.commit()} on {os.process_cpu_count()} cores; medians of "
        f"{options.rounds} trials of {options.round_s:g} s, and at fixed rates "
        f"{options.steady_rounds} of {options.steady_s:g} s; {options.warm_up_s:g} s of load to "
        f"warm up Kafka. {builds.RELEASE} is the last release.\n{builds.about_python()}"
    )
    results.mkdir(parents=True, exist_ok=True)
    click.echo("\n".join([about, "", *report.HEAD]))
    with (
        tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory,
        closing(Run(names, options, Path(directory))) as run,
    ):
        for name in names:
            run.measure(name)
            click.echo("\n".join(report.lines(name, run.results[name])))
            report.save(results, about, run.results)
    click.echo(f"\n{report.markdown(about, run.results)}\nThis table and its trials: {results}")
    if any(side.failure for sides in run.results.values() for side in sides.values()):
        sys.exit(1)


def bench_goals(*rows: str) -> None:
    """As a part of `bench.run`: the environment has the options."""
    main.main([*rows], "python -m bench.goals", standalone_mode=False)
