"""Keep the last hour of some metrics in memory: rates of counters, latency quantiles and gauges."""

from __future__ import annotations

import math
from array import array
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from raftlog.metrics.parsing import MetricSample

Key = tuple[str, str, str]
"""A time series is identified by its kind, its owner (a group or a broker) and its topic.

The owner and the topic may be empty.
"""
Samples = Mapping[int, Sequence[MetricSample]]
"""The samples of one scrape, by broker id."""

KEPT_MS: Final = 3_600_000
SERIES_MAX: Final = 10_000
IN, OUT, RECORDS, LAG, DISK, MEDIAN, SLOWEST = "in", "out", "records", "lag", "disk", "p50", "p99"
_RATES: Final = {
    f"quorate_{of}{name}_total": kind
    for of in ("", "topic_")
    for name, kind in (("batch_bytes_in", IN), ("batch_bytes_out", OUT), ("messages_in", RECORDS))
}
_BUCKET: Final = "quorate_request_duration_seconds_bucket"
_SIZE: Final = "quorate_partitions_size_bytes"
_LAGS: Final = ("quorate_group_lag", "quorate_share_group_lag")
_COMMITTED: Final = "quorate_group_committed_offset"
_END: Final = "kafka_topic_partition_current_offset"
_COORDINATORS: Final = "quorate_group_coordinators"
METRICS: Final = frozenset(
    [_COORDINATORS, *_RATES, _BUCKET.removesuffix("_bucket"), _SIZE, *_LAGS, _COMMITTED, _END]
)


class MetricHistory:
    """The time series behind the console's plots.

    Every series has one value for each entry of `times_ms`. A series of only zeros is dropped.
    """

    def __init__(self) -> None:
        self.times_ms: list[int] = []
        self._is_known: list[bool] = []
        self._series: dict[Key, array[float]] = {}
        self._counters: dict[int, dict[tuple[str, str], float]] = {}
        self._coordinators: dict[float, int] = {}
        """When a scrape last reported each count of active group coordinators, in ms.

        If the current count is below the highest of the last hour, some consumer groups are missing
        from the metrics.
        """

    def add(self, now_ms: int, samples: Samples) -> None:
        """Append one scrape, which has samples only from the brokers that responded."""
        if self.times_ms and now_ms <= self.times_ms[-1]:  # the clock was set back
            self.times_ms, self._is_known, self._series = [], [], {}
        values = dict(_gauges(samples))
        if self._lacks_groups(now_ms, samples):
            values = {key: math.nan for key in self.keys(LAG) if self._series[key][-1]} | values
        counters = {broker: dict(_counters(own)) for broker, own in samples.items()}
        if self.times_ms:
            values |= self._rates(counters, (now_ms - self.times_ms[-1]) / 1000)
        self._counters = counters
        # Series without a topic come first and are exempt from the limit, so totals are always
        # kept.
        for key in sorted(values.keys() - self._series.keys(), key=lambda key: bool(key[2])):
            if values[key] and (len(self._series) < SERIES_MAX or not key[2]):
                self._series[key] = array("d", bytes(8 * len(self.times_ms)))
        self.times_ms.append(now_ms)
        self._is_known.append(bool(samples))
        old = bisect_left(self.times_ms, now_ms - KEPT_MS)
        del self.times_ms[:old], self._is_known[:old]
        for key, series in list(self._series.items()):
            series.append(values.get(key, 0.0))
            del series[:old]
            if old and not any(series):
                del self._series[key]

    def _lacks_groups(self, now_ms: int, samples: Samples) -> bool:
        """Return whether these metrics lack some consumer groups, because fewer group coordinators
        are active than at some time in the last hour.

        The lag of the missing groups is then unknown, and must not be plotted as 0.
        """
        every = [each for own in samples.values() for each in own if each.metric == _COORDINATORS]
        active = sum(each.value for each in every if each.labels["state"] == "active")
        recent = {n: ms for n, ms in self._coordinators.items() if now_ms - KEPT_MS <= ms <= now_ms}
        self._coordinators = recent | {active: now_ms}
        return active < max(self._coordinators)

    def keys(self, kind: str) -> list[Key]:
        """Return the keys of all time series of one kind, such as `LAG`."""
        return [key for key in self._series if key[0] == kind]

    def total(self, kind: str, wanted: Callable[[str, str], bool]) -> list[float | None]:
        """Return the sum, at each point in time, of the selected time series of one metric, such as
        consumer lag.

        `kind` names the metric. A series is selected if `wanted(owner, topic)` is true, where the
        owner is a consumer group or a broker. A sum is None where the data is missing.
        """
        chosen = [self._series[key] for key in self.keys(kind) if wanted(*key[1:])]
        sums = map(sum, zip(*chosen, strict=True)) if chosen else [0.0] * len(self.times_ms)
        known = self._is_known
        if kind in _RATES.values():  # it takes two samples
            known = [a and b for a, b in zip([False, *known], known, strict=False)]
        return [
            value if is_known and not math.isnan(value) else None
            for value, is_known in zip(sums, known, strict=True)
        ]

    def _rates(
        self, counters: Mapping[int, Mapping[tuple[str, str], float]], seconds: float
    ) -> dict[Key, float]:
        """Return the rates per second and the latency quantiles since the previous scrape.

        A counter that has fallen was reset with its process or its replica, and adds 0.
        """
        rates: dict[Key, float] = {}
        buckets = Counter[float]()
        for broker in counters.keys() & self._counters.keys():
            for (kind, label), value in counters[broker].items():
                grown = max(0.0, value - self._counters[broker].get((kind, label), 0.0))
                if kind == _BUCKET:
                    buckets[float(label)] += round(grown)
                else:
                    key = kind, "" if label else str(broker), label
                    rates[key] = rates.get(key, 0.0) + grown / seconds
        quantiles = {MEDIAN: 0.5, SLOWEST: 0.99}
        return rates | {(kind, "", ""): _quantile(buckets, q) for kind, q in quantiles.items()}


def _counters(samples: Sequence[MetricSample]) -> Iterator[tuple[tuple[str, str], float]]:
    for metric, labels, value in samples:
        if metric in _RATES:
            yield (_RATES[metric], labels.get("topic", "")), value
        elif metric == _BUCKET and labels.get("api") == "Produce":
            yield (_BUCKET, labels["le"]), value


def _gauges(samples: Samples) -> Iterator[tuple[Key, float]]:
    """Yield the disk usage of each broker, and the lag of each group in each topic.

    A coordinator without a replica of a partition does not know the lag. It is then computed from
    the committed offset and the end offset that the partition's leader reports.
    """
    places: dict[str, dict[tuple[str, str, str], float]] = {
        m: {} for m in (*_LAGS, _COMMITTED, _END)
    }
    for broker, own in samples.items():
        for metric, labels, value in own:
            if metric == _SIZE:
                yield (DISK, str(broker), ""), value
            elif metric in places:
                places[metric][labels.get("group", ""), labels["topic"], labels["partition"]] = (
                    value
                )
    ends = places[_END]
    lags = {
        place: max(0.0, ends.get(("", place[1], place[2]), 0.0) - committed)
        for place, committed in places[_COMMITTED].items()
    }
    sums: dict[Key, float] = {}
    for (group, topic, _), lag in (lags | places[_LAGS[0]] | places[_LAGS[1]]).items():
        sums[LAG, group, topic] = sums.get((LAG, group, topic), 0.0) + lag
    yield from sums.items()


def _quantile(buckets: Mapping[float, int], share: float) -> float:
    """Interpolate a quantile of cumulative buckets as Prometheus does. Empty buckets give 0."""
    rank, low, below = share * max(buckets.values(), default=0), 0.0, 0
    for high, count in sorted(buckets.items()):
        if count >= rank > 0 and high != float("inf"):
            return low + (high - low) * (rank - below) / (count - below)
        low, below = (high if high != float("inf") else low), count
    return low if rank else 0.0
