"""From samples to lines."""

from functools import partial

import pytest

from cli.servers.console import history, plots
from cli.servers.console.elections import APART_MS, Elections, Lead
from cli.servers.console.history import MetricHistory
from cli.servers.console.plots import Plot
from partitions.broker.ops.names import Pseudonyms
from partitions.clients.kafka import topics
from partitions.clients.tools import words
from raftlog.metrics.parsing import MetricSample
from tests.cli.servers.console import kit

BYTES_IN = "quorate_batch_bytes_in_total"


def everything(owner: str, topic: str) -> bool:
    return True


def test_rates_outlast_restarts_and_gaps() -> None:
    past = MetricHistory()
    for n, counts in enumerate(
        [{1: 0, 2: 500}, {1: 100, 2: 600}, {1: 10}, {}, {1: 20}, {1: 40, 2: 9}]
    ):
        past.add(
            n * 10_000, {b: [MetricSample(BYTES_IN, {}, count)] for b, count in counts.items()}
        )
    assert past.total(history.IN, everything) == [None, 20, 0, None, None, 2]


def test_quantiles_are_of_the_requests_between_two_scrapes() -> None:
    past, name = MetricHistory(), "quorate_request_duration_seconds_bucket"
    for n, counts in enumerate([(0, 0, 1000, 1000), (0, 100, 1100, 1100), (0, 100, 1100, 1101)]):
        buckets = zip(("0.001", "0.002", "0.004", "+Inf"), counts, strict=True)
        past.add(
            n + 1, {1: [MetricSample(name, {"api": "Produce", "le": le}, c) for le, c in buckets]}
        )
    assert past.total(history.MEDIAN, everything)[1:] == [pytest.approx(0.0015), 0.004]


def test_lag_is_known_where_the_coordinator_has_no_replica() -> None:
    past, place = MetricHistory(), {"topic": "t", "partition": "0"}
    committed = MetricSample("quorate_group_committed_offset", {"group": "g", **place}, 3)
    past.add(
        1, {1: [committed], 2: [MetricSample("kafka_topic_partition_current_offset", place, 10)]}
    )
    assert past.total(history.LAG, everything) == [7]


def test_a_lag_that_nobody_knows_is_a_gap() -> None:
    past, place = MetricHistory(), {"group": "g", "topic": "t", "partition": "0"}
    lags = [MetricSample("quorate_share_group_lag", place | {"partition": n}, 2) for n in "01"]
    scrapes = [
        [],
        lags,
        [lags[0], MetricSample("quorate_group_lags_unknown", {}, 1)],
        [MetricSample("quorate_group_committed_offset", place, 3)],
        [MetricSample("quorate_group_lag", place, 0)],
        [],
    ]
    for n, samples in enumerate(scrapes):
        past.add(n, {1: samples})
    assert past.of_owner(history.LAG, "g") == [None, 4, None, None, 0, None]
    assert past.total(history.LAG, everything) == [0, 4, None, None, 0, 0]
    assert past.of_owner(history.LAG, "without a worker") == [None] * 6


def test_the_rate_of_a_silent_broker_is_a_gap() -> None:
    past = MetricHistory()
    for n, brokers in enumerate([(1, 2), (1, 2), (1,)]):
        past.add(n * 1000, {broker: [MetricSample(BYTES_IN, {}, n)] for broker in brokers})
    assert past.of_owner(history.IN, "2") == [None, 1, None]


def test_only_an_hour_is_kept() -> None:
    past = MetricHistory()
    past.add(0, {1: [MetricSample("quorate_partitions_size_bytes", {}, 5)]})
    past.add(history.KEPT_MS, {1: []})
    assert past.total(history.DISK, everything) == [5, 0]
    past.add(history.KEPT_MS + 1, {1: []})
    assert (len(past.times_ms), past.keys(history.DISK)) == (2, [])


def test_a_long_line_keeps_its_peak_and_its_gap() -> None:
    values = [3.0] * 300 + [None] * 20 + [3.0] * 401
    values[7] = 950.0
    drawing = plots.drawn(Plot("", "records", range(0, 3_605_000, 5000), {"lag": values}))
    (line,) = drawing.lines
    assert (drawing.levels, drawing.minutes, line.latest) == (["1,000", "500", "0"], 60, "3")
    assert line.path.count("M") == 2 and " 5.0L" in line.path
    assert len(drawing.tips) <= plots.POINTS_MAX
    assert plots.drawn(Plot("", "records", [1], {"lag": [None]})) is None


def test_an_election_is_told_once_and_only_when_it_was_seen() -> None:
    seen = Elections()
    for now_ms, lead in enumerate([Lead(1, 1), None, Lead(2, 2), Lead(1, 1), Lead(2, 2)]):
        seen.look(now_ms, {"t-0": lead})
    seen.look(APART_MS + 5, {"t-0": Lead(3, 3)})
    assert [(each.at_ms, each.former, each.leader) for each in seen.recent] == [(2, 1, 2)]


def test_words() -> None:
    assert [words.size(n) for n in (0, 1023, 1536, 2**63)] == ["0 B", "1023 B", "1.5 KiB", "8 EiB"]
    assert [words.duration(ms) for ms in (0.25, 90_000)] == ["0.2 ms", "1.5 min"]
    assert [words.moment(ms) for ms in (0, 2**62)] == ["1970-01-01 00:00:00 UTC", f"{2**62} ms"]


async def test_a_console_that_gets_pseudonyms_says_what_it_needs(console, monkeypatch):
    await topics.create(console.client, "t", 1, 3)
    monkeypatch.setattr(kit, "scrape", partial(kit.scrape, pseudonyms=Pseudonyms(b"key")))
    assert "QUORATE_ADMIN_TOKEN" in (await console.get("/topics/t")).text
