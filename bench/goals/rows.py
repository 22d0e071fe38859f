"""The table: what is measured, beside whom, and what is wanted."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench.goals import brokers, compacting, fan_out, reading, stores, tools
from bench.goals.brokers import KAFKA, LARGE, SMALL, SYNCING_KAFKA
from bench.goals.builds import EARLIER, RELEASE, build
from bench.goals.stores import ETCD
from bench.goals.systems import Start, System, Turn
from bench.rounds import CPU_PER_MIB, Figures
from bench.store.meta import asked

FLOOR = "floor"
OTHERS = (SYNCING_KAFKA, RELEASE)
"""Sides that have a column of their own."""
Measure = Callable[[Turn], Figures]


class Line(NamedTuple):
    """One figure of a row."""

    title: str
    figure: str
    goal: float | None
    """Our figure divided by the peer's: at least this for a rate, else at most."""
    is_absolute: bool = False
    """The goal is for the figure itself."""
    against: str = ""
    """The goal is a ratio to this side, instead of the peer."""


class Row(NamedTuple):
    """One load."""

    start: Start
    peer: str
    measure: Measure
    floor: Measure | None
    """It gives the floors of the lines, and what these are made of."""
    lines: tuple[Line, ...]
    others: tuple[str, ...] = ()
    """Those of `OTHERS` that take turns too."""
    is_steady: bool = False
    """Its rounds are long enough for several checkpoints."""
    start_ours: Start | None = None
    """The start of our sides, if they need other settings. The peer stays the same warm one."""


@contextmanager
def _simulator(side: str, directory: Path) -> Iterator[System]:
    code = build(side, directory.parent)
    with asked([[*code.python, "bench.goals.simulating"]], code.environment) as process:
        yield System(directory, process.pids, members=process)


def _simulate(turn: Turn) -> Figures:
    assert turn.system.members is not None
    with turn.timed():
        return turn.system.members.ask()


def _throughput(title: str, goal: float) -> tuple[Line, ...]:
    """The client may limit the rate, and so hide a difference that the CPU time shows."""
    return (
        Line(title, "per_second", goal),
        Line("The same, the brokers' time for a MiB", CPU_PER_MIB, None),
    )


def _produce(size: int, title: str, *more: Line) -> Row:
    measure, floor = partial(brokers.produce, size), partial(brokers.produce_floor, size)
    return Row(brokers.start, KAFKA, measure, floor, _throughput(title, 1.1) + more, OTHERS)


def _rate(title: str, goal: float, measure: Measure, start_ours: Start | None = None) -> Row:
    lines = _throughput(title, goal)
    return Row(brokers.start, KAFKA, measure, None, lines, (RELEASE,), start_ours=start_ours)


def _steady(measure: Measure, title: str, *more: Line) -> Row:
    lines = (
        Line(f"{title}, the brokers' time for one", "cpu_us", 0.6),
        Line("The same, end to end, p50", "p50_us", None),
        Line("The same, end to end, p99", "p99_us", 0.5),
    )
    return Row(brokers.start, KAFKA, measure, None, lines + more, OTHERS, is_steady=True)


def _commits(title: str, measure: Measure) -> Row:
    lines = (
        Line(title, "per_second", 1),
        Line("The same, the brokers' time for one", "cpu_us", None),
    )
    return Row(brokers.start, KAFKA, measure, None, lines, (RELEASE,))


def _transactions(producers: int, line: Line) -> Row:
    measure = partial(brokers.transactions, producers)
    floor = partial(brokers.transactions_floor, producers)
    return Row(brokers.start, EARLIER, measure, floor, (line,))


def _store(mode: str, callers: int, title: str, *goals: float | None) -> Row:
    figure = "p50_us" if callers == 1 else "per_second"
    own, api = goals
    lines = (
        Line(f"Store, {title}", figure, own),
        Line("The same through etcd's API", stores.API + figure, api),
    )
    measure, floor = partial(stores.load, mode, callers), partial(stores.floor, mode, callers)
    return Row(stores.start, ETCD, measure, floor, lines, (RELEASE,))


ROWS = {
    "produce-100": _produce(SMALL, "Produce, 100 B"),
    "produce-1k": _produce(
        LARGE,
        "Produce, 1 KiB, the defaults: only quorate syncs",
        Line("Memory of three brokers after that", "pss_mib", 0.15),
    ),
    "both-sync": _rate("Produce, 1 KiB, both sync", 1.1, partial(brokers.produce, LARGE))._replace(
        peer=SYNCING_KAFKA
    ),
    "java-1k": Row(
        brokers.start,
        KAFKA,
        tools.java_producer,
        None,
        _throughput("Produce, 1 KiB, Java's producer", 1.1),
        OTHERS,
    ),
    "fixed-rate": _steady(
        partial(tools.fixed_rate, brokers.PARTITIONS, 10_000),
        "10,000 records/s and a consumer",
        Line("The same, p99 relative to p50", "tail_ratio", 4, is_absolute=True),
    ),
    "fixed-rate-100": _steady(
        partial(tools.fixed_rate, 100, 10_000),
        "10,000 records/s over 100 partitions",
        Line("The same, the rate that was reached", "per_second", None),
    ),
    "four-groups": _steady(
        partial(fan_out.measure, fan_out.FOUR_GROUPS), "5,000 records/s and four groups"
    ),
    "few-records": Row(
        brokers.start,
        KAFKA,
        partial(fan_out.measure, fan_out.FEW_RECORDS),
        None,
        (
            Line("200 records/s and a consumer, the brokers' time for one", "cpu_us", 0.7),
            Line("The same, end to end, p50", "p50_us", None),
            Line("The same, end to end, p99", "p99_us", None),
        ),
        OTHERS,
        is_steady=True,
    ),
    "consume-1k": Row(
        brokers.start,
        KAFKA,
        reading.consume,
        reading.consume_floor,
        _throughput("Consume, 1 KiB, a reader of batch headers", 0.9),
        (RELEASE,),
    ),
    "consume-librdkafka": _rate("Consume, 1 KiB, librdkafka", 1, reading.with_librdkafka),
    "consume-java": _rate("Consume, 1 KiB, Java's consumer", 1, reading.with_java),
    "latency": Row(
        brokers.start,
        KAFKA,
        brokers.latency,
        brokers.latency_floor,
        (
            Line("One record in flight, p50", "p50_us", 1, against=RELEASE),
            Line("The same, p99", "p99_us", None),
        ),
        OTHERS,
    ),
    "produce-compacted": _rate("Produce into a compacted topic, 100 B, lz4", 1, compacting.produce),
    "compaction": Row(
        brokers.start,
        KAFKA,
        compacting.compact,
        None,
        (Line("Compaction of records of 100 B, in MiB", "mib_per_second", 1),),
        (RELEASE,),
    ),
    "offset-commits": _commits("Offset commits, 16 groups", brokers.offset_commits),
    "exactly-once": _commits("Transactions with an offset, 16 producers", brokers.exactly_once),
    "neither-syncs": _rate(
        "Produce, 1 KiB, neither syncs",
        1.5,
        partial(brokers.produce, LARGE),
        brokers.start_without_syncs,
    ),
    "produce-tls": _rate(
        "Produce with TLS, 100 B",
        1.1,
        partial(brokers.produce, SMALL, tls=True),
        brokers.start_with_tls,
    ),
    "consume-tls": _rate(
        "Consume with TLS, 1 KiB, librdkafka",
        1.1,
        partial(reading.with_librdkafka, tls=True),
        brokers.start_with_tls,
    ),
    "fixed-rate-1000": Row(
        brokers.start,
        RELEASE,
        partial(tools.fixed_rate, 1000, 2000),
        None,
        (
            Line("2,000 records/s over 1,000 partitions, end to end, p50", "p50_us", 0.5),
            Line("The same, p99", "p99_us", None),
            Line("The same, the rate that was reached", "per_second", None),
        ),
        is_steady=True,
    ),
    "requests": Row(
        brokers.start,
        EARLIER,
        brokers.requests,
        brokers.requests_floor,
        (Line("A request for each record, the brokers' time", "cpu_us", 0.5),),
    ),
    "transactions": _transactions(10, Line("Transactions, 10 producers", "per_second", 2)),
    "transaction": _transactions(1, Line("Transactions, one producer", "per_second", None)),
    "put": _store("put", 1, "one put, p50", 0.9, 1.0),
    "puts": _store("put", 100, "100 puts at a time", 2, 1.2),
    "lock": _store("lock", 1, "a lock and its release, p50", 1, None)._replace(floor=None),
    "get": _store("get", 1, "one get, p50", None, None),
    "gets": _store("get", 100, "100 gets at a time", 6, 1.5),
    "simulation": Row(
        _simulator,
        EARLIER,
        _simulate,
        None,
        (Line("Simulation, in times real time", "simulated_per_second", 10, is_absolute=True),),
    ),
}
"""Rows with the same systems are neighbours, so that few systems run at a time."""
_PEERS = (KAFKA, SYNCING_KAFKA, ETCD)
BY_DEFAULT = [name for name, row in ROWS.items() if row.peer in _PEERS and row.lines[0].goal]
"""The main table. The other rows run when they are named."""
HEADLINES = ("produce-100", "produce-1k", "consume-librdkafka", "latency")
"""The loads of the README's table."""
