"""Compute a benchmark's figures from its trials, with remarks on how far they can be trusted.

Rates are medians of the trials. Percentiles cover the records of all trials together, because a
median of percentiles would hide a stall.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from statistics import median
from typing import Any, Final

from cli.bench.pacing import Pacer
from cli.bench.plan import BenchPlan
from cli.bench.producing import Produced
from cli.bench.rounds import Consumed, Round
from cli.bench.statistics import LatencyHistogram

PERCENTILES: Final = {"p50": 0.5, "p95": 0.95, "p99": 0.99, "p99.9": 0.999, "max": 1.0}
LATENCIES: Final = {"acknowledgement": "acknowledgement", "end_to_end": "end to end"}
BUSY_CORES: Final = 0.85
"""A client that uses this many cores may be the bottleneck: Python cannot use much more than
one."""
RISE: Final = 1.1
SHORT_S: Final = 0.5
LATE_S: Final = 0.001

Figures = dict[str, Any]


@dataclass(slots=True)
class Side:
    """One of the clusters that a benchmark measures, with the results of its finished trials."""

    name: str
    rounds: list[Round] = field(default_factory=list)

    @property
    def produced(self) -> list[Produced]:
        """Return the result of producing at full speed from each trial that measured it."""
        return [each.produced for each in self.rounds if each.produced is not None]

    @property
    def consumed(self) -> list[Consumed]:
        return [each.consumed for each in self.rounds if each.consumed is not None]

    @property
    def paced(self) -> list[Pacer]:
        return [each.paced for each in self.rounds if each.paced is not None]

    def latencies(self, kind: str) -> LatencyHistogram:
        """Merge the histograms of all trials for one kind of latency, which is a key of
        `LATENCIES`."""
        return LatencyHistogram(getattr(each, kind).histogram for each in self.paced)


def document(plan: BenchPlan, settings: dict[str, str], sides: Sequence[Side]) -> Figures:
    """Return the benchmark's result for JSON. `settings` are the producer's, without secrets."""
    return {
        "record_bytes": round(plan.record_bytes) if plan.writes else None,
        "producer_settings": settings if plan.writes else None,
        "clusters": [_cluster(plan, side) for side in sides],
    }


def _cluster(plan: BenchPlan, side: Side) -> Figures:
    problems = list(_problems(side))
    return {
        "bootstrap": side.name,
        "partitions": side.rounds[0].topic.partitions,
        "replication_factor": side.rounds[0].topic.replicas,
        "rounds": len(side.rounds),
        "produce": _produce(side.produced, plan.record_bytes) if side.produced else None,
        "consume": _consume(side.consumed) if side.consumed else None,
        "latency": _latency(side) if side.paced else None,
        "ok": not problems,
        "remarks": [*problems, *_doubts_of_rates(side), *_doubts_of_latencies(side)],
    }


def _rate(amount: float, seconds: float) -> float:
    return amount / seconds if seconds else 0.0


def _produce(rounds: list[Produced], record_bytes: float) -> Figures:
    rates = [_rate(each.deliveries.good, each.seconds) for each in rounds]
    return {
        "records_per_second": round(median(rates), 1),
        "mb_per_second": round(median(rates) * record_bytes / 1e6, 3),
        "records_per_second_by_round": [round(each, 1) for each in rates],
        "records": sum(each.deliveries.good for each in rounds),
        "failed": sum(each.sent - each.deliveries.good for each in rounds),
        "client_cores": round(median(each.client_cores for each in rounds), 2),
    }


def _consume(rounds: list[Consumed]) -> Figures:
    rates = [_rate(each.records, each.seconds) for each in rounds]
    return {
        "records_per_second": round(median(rates), 1),
        "mb_per_second": round(median(_rate(x.batch_bytes, x.seconds) for x in rounds) / 1e6, 3),
        "records_per_second_by_round": [round(each, 1) for each in rates],
        "records": sum(each.records for each in rounds),
        "client_cores": round(median(each.client_cores for each in rounds), 2),
    }


def _latency(side: Side) -> Figures:
    paced = side.paced
    good = sum(each.good for each in paced)
    return {
        "wanted_per_second": paced[0].per_second,
        "records_per_second": round(good / sum(each.seconds for each in paced), 1),
        "limited_by": next(filter(None, (each.limit() for each in paced)), None),
        "records": good,
        "failed": sum(each.failed for each in paced),
        "unsent": sum(each.unsent for each in paced),
        "unread": sum(each.unread for each in paced),
        **{f"{kind}_ms": _percentiles(side.latencies(kind)) for kind in LATENCIES},
        "send_delay_ms": _percentiles(LatencyHistogram(each.send_delay for each in paced)),
        "client_cores": round(median(each.paced_cores for each in side.rounds), 2),
    }


def _percentiles(histogram: LatencyHistogram) -> dict[str, float | None]:
    return {
        name: round(1000 * histogram.at(share), 3) if histogram.count else None
        for name, share in PERCENTILES.items()
    }


# --- remarks


def _problems(side: Side) -> Iterator[str]:
    """Yield a sentence for each thing that went wrong while benchmarking one cluster, such as
    unacknowledged records or a target rate that was not sustained."""
    if failed := sum(each.sent - each.deliveries.good for each in side.produced):
        why = max(each.deliveries.last_error for each in side.produced) or "no response"
        yield f"At full speed, {failed:,} records were not acknowledged: {why}."
    for number, each in enumerate(side.rounds, 1):
        if each.paced is not None and each.paced.limit():
            yield f"In trial {number}, {_not_kept(each.paced, each.paced_cores)}"
    if failed := sum(each.failed for each in side.paced):
        why = max(each.last_error for each in side.paced)
        yield f"At the fixed rate, {failed:,} records failed: {why}."
    if unsent := sum(each.unsent for each in side.paced):
        yield (
            f"{unsent:,} records were never sent. They count with the time that they had waited, "
            "so the true latencies are higher."
        )
    if unread := sum(each.unread for each in side.paced):
        yield f"{unread:,} acknowledged records did not arrive, so end-to-end latency omits them."


def _not_kept(paced: Pacer, cores: float) -> str:
    who = "this client" if paced.limit() == "client" else "the cluster, or the network,"
    if paced.limit() == "cluster" and cores >= BUSY_CORES:
        who = f"the cluster or this client, which used {cores:.1f} cores,"
    return (
        f"{who} did not keep the rate: {figure(paced.good / paced.seconds)} of "
        f"{figure(paced.per_second)} records a second. The latencies include the backlog."
    )


def _doubts_of_rates(side: Side) -> Iterator[str]:
    if side.produced:
        if median(each.sender_cores for each in side.produced) >= BUSY_CORES:
            yield "Produce: this client was busy all the time, so the cluster may take more."
        elif not any(each.queue_was_full for each in side.produced):
            yield "Produce: this client's queue never filled, so the cluster may take more."
    rates = [_rate(each.deliveries.good, each.seconds) for each in side.produced]
    if len(rates) > 2 and all(a < b for a, b in pairwise(rates)) and rates[-1] > RISE * rates[0]:
        yield "Produce: each trial was faster than the last. A JVM needs minutes to warm up."
    if side.consumed:
        if (cores := median(each.client_cores for each in side.consumed)) >= BUSY_CORES:
            yield f"Consume: this client used {cores:.1f} cores, so the cluster may deliver more."
        if (seconds := median(each.seconds for each in side.consumed)) < SHORT_S:
            yield f"Consume: the records were read in {seconds:.2f} s, too few for a steady rate."


def _doubts_of_latencies(side: Side) -> Iterator[str]:
    if any(each.queue_was_full for each in side.paced):
        yield "Latency: the producer's queue was full at times. The wait for it is included."
        return
    late_s = LatencyHistogram(each.send_delay for each in side.paced).at(0.99)
    if late_s > max(LATE_S, side.latencies("acknowledgement").at(0.99) / 4):
        yield (
            f"Latency: this client sent 1% of the records {1000 * late_s:.1f} ms late or more, "
            "which is included. Is its machine busy?"
        )


# --- for people


def figure(value: float | None) -> str:
    """Format a number with about three significant digits, or None as a dash."""
    if value is None:
        return "-"
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def table(found: Figures) -> tuple[list[str], list[list[str]]]:
    """Return the result table's titles and rows: a column per cluster, and a ratio if there are
    two."""
    clusters = found["clusters"]
    titles = ["", *(each["bootstrap"] for each in clusters)]
    columns = [dict(_lines(each)) for each in clusters]
    rows = [[name, *(figure(each[name]) for each in columns)] for name in columns[0]]
    if len(columns) == 2:
        titles.append("first / second")
        for row in rows:
            first, second = (each[row[0]] for each in columns)
            row.append(f"{first / second:.3g}" if first and second else "-")
    return titles, rows


def _lines(cluster: Figures) -> Iterator[tuple[str, float | None]]:
    for kind in ("produce", "consume"):
        if rates := cluster[kind]:
            yield f"{kind}, records/s", rates["records_per_second"]
            yield f"{kind}, MB/s", rates["mb_per_second"]
    if latency := cluster["latency"]:
        wanted = f"{latency['wanted_per_second']:,.10g}"
        yield f"fixed rate of {wanted}, records/s", latency["records_per_second"]
        for kind, title in LATENCIES.items():
            for name, value in latency[f"{kind}_ms"].items():
                yield f"{title} {name}, ms", value


def conditions(found: Figures) -> str:
    """Describe what was measured: the trials, partitions, replicas, record size and settings."""
    clusters = found["clusters"]

    def of_each(name: str) -> str:
        return " and ".join(dict.fromkeys(str(each[name]) for each in clusters))

    text = (
        f"Trials: {of_each('rounds')}. Partitions: {of_each('partitions')}. "
        f"Replicas: {of_each('replication_factor')}."
    )
    if found["producer_settings"] is None:
        return text
    settings = ", ".join(f"{name}={value}" for name, value in found["producer_settings"].items())
    return f"{text} Records of {found['record_bytes']:,} B. Producer: {settings}."


def remarks(found: Figures) -> list[str]:
    """Return the warnings that are printed below the benchmark's results, such as about failed
    records.

    If several clusters were measured, each warning begins with its cluster's address.
    """
    clusters = found["clusters"]
    return [
        f"{each['bootstrap']}: {text}" if len(clusters) > 1 else text
        for each in clusters
        for text in each["remarks"]
    ]
