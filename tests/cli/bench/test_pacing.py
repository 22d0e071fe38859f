"""Latencies at a fixed rate, with a producer and a broker on virtual time."""

from collections import deque
from dataclasses import dataclass

import pytest

from cli.bench import page, report
from cli.bench.pacing import Pacer
from cli.bench.rounds import Round
from cli.bench.statistics import INTERVALS_MAX, LatencyHistogram, Timeline
from cli.bench.topics import BenchTopic
from tests.cli.bench.plans import COUNT, PLAN, RATE, WARMUP

TRIP_S = 0.002


@dataclass
class World:
    capacity: int = 10**6
    """In the producer's queue."""
    stall: tuple[float, float] = (0, 0)
    broker_s: float = 0
    client_s: float = 0
    """The time that each needs for a record."""
    error: str = ""
    now_s: float = 0
    free_s: float = 0

    def run(self, grace_s=100.0):
        self.queue = deque()
        self.pacer = Pacer(RATE, WARMUP, COUNT, lambda: self.now_s)
        self.pacer.run(self.send, self.sleep, lambda: None, grace_s)
        while self.queue:
            self.sleep(0.01)
        self.pacer.finish()
        self.sides = [report.Side("<b>:1", [Round(BenchTopic("t", 1, 1), paced=self.pacer)])]
        self.document = report.document(PLAN, {}, self.sides)
        (found,) = self.document["clusters"]
        return found["latency"], found["ok"], " ".join(found["remarks"])

    def send(self, number):
        if len(self.queue) >= self.capacity:
            return False
        self.sleep(self.client_s)
        begin_s = max(self.now_s, self.free_s)
        if self.stall[0] <= begin_s < self.stall[1]:
            begin_s = self.stall[1]
        self.free_s = begin_s + self.broker_s
        self.queue.append((self.free_s + TRIP_S, number))
        return True

    def sleep(self, seconds):
        end_s = self.now_s + seconds
        while self.queue and self.queue[0][0] <= end_s:
            self.now_s, number = self.queue.popleft()
            self.pacer.acknowledged(number, self.error)
            if not self.error:
                self.pacer.received([number], self.now_s + TRIP_S)
        self.now_s = end_s


def test_a_healthy_cluster_has_no_remarks():
    found, is_ok, remarks = World().run()
    assert (is_ok, remarks, found["records"], found["limited_by"]) == (True, "", COUNT, None)
    assert found["records_per_second"] == RATE
    assert found["acknowledgement_ms"]["max"] == pytest.approx(2, abs=0.3)
    assert found["end_to_end_ms"]["p50"] == pytest.approx(4, abs=0.3)


@pytest.mark.parametrize("capacity", [5, 10**6])
@pytest.mark.parametrize("kind", ["acknowledgement_ms", "end_to_end_ms"])
def test_a_stall_counts_for_every_record_that_was_due(capacity, kind):
    """With little space, only five records are in flight during the stall, a thousandth of all."""
    found, is_ok, _ = World(capacity, stall=(4, 5)).run()
    assert is_ok and found["records"] == COUNT
    assert found[kind]["p50"] < 5
    assert 490 < found[kind]["p95"] < 650
    assert 890 < found[kind]["p99"] < 950


def test_the_warm_up_is_not_counted():
    found, _, _ = World(stall=(0.1, 0.9)).run()
    assert found["acknowledgement_ms"]["max"] < 3


@pytest.mark.parametrize(
    ("world", "who"),
    [
        ({"broker_s": 2 / RATE}, "cluster"),
        ({"broker_s": 2 / RATE, "capacity": 5}, "cluster"),
        ({"client_s": 2 / RATE}, "client"),
    ],
)
def test_who_does_not_keep_the_rate_is_named(world, who):
    found, is_ok, remarks = World(**world).run()
    assert (found["limited_by"], is_ok) == (who, False)
    assert who in remarks.partition("did not keep the rate")[0]
    assert found["records_per_second"] == pytest.approx(RATE / 2, rel=0.1)
    assert found["acknowledgement_ms"]["p50"] > 5000


def test_records_that_are_given_up_count_with_their_wait():
    world = World(capacity=5, stall=(2, 20))
    found, is_ok, remarks = world.run(grace_s=1)
    assert not is_ok and "never sent" in remarks
    assert found["unsent"] + found["records"] == world.pacer.end_to_end.histogram.count == COUNT
    assert found["acknowledgement_ms"]["p50"] == pytest.approx(5000, rel=0.03)


def test_failures_are_no_throughput():
    world = World(error="refused")
    found, is_ok, remarks = world.run()
    assert (is_ok, found["records_per_second"], found["failed"]) == (False, 0, COUNT)
    assert "refused" in remarks and found["end_to_end_ms"]["p50"] is None
    assert b"refused" in page.render(world.document, world.sides, "today")


def test_the_page_has_plots_and_keeps_names_as_text():
    world = World(stall=(4, 5))
    world.run()
    html = page.render(world.document, world.sides, "today")
    assert html.count(b"<svg") == 4
    assert b"&lt;b&gt;:1" in html and b"<b>" not in html


def test_percentiles_are_never_too_low_and_merge():
    halves = LatencyHistogram(), LatencyHistogram()
    for number in range(1, 10_001):
        halves[number % 2].add(number / 1000)
    for share in (0.0001, 0.5, 0.99, 0.999, 1):
        assert 10 * share <= LatencyHistogram(halves).at(share) <= 10.1 * share


def test_a_timeline_does_not_grow():
    timeline = Timeline()
    for second in range(0, 86_400, 10):
        timeline.add(second, 1 + (second == 500))
    assert len(timeline.sums) <= INTERVALS_MAX
    assert (sum(timeline.sums), max(timeline.peaks)) == (8641, 2)
