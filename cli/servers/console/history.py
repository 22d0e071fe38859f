"""Keep the last hour of some metrics in memory: rates of counters, latency quantiles and gauges."""

import math
from array import array
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import chain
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
_GROUP_KNOWN, _BROKER_KNOWN = "group known", "broker known"
"""A series of these kinds is 1 while its owner's lag or rates are in the metrics."""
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
_UNKNOWN: Final = "quorate_group_lags_unknown"
METRICS: Final = frozenset(
    [*_RATES, _BUCKET.removesuffix("_bucket"), _SIZE, *_LAGS, _COMMITTED, _END]
) | {_COORDINATORS, _UNKNOWN}
_Place = tuple[str, str, str]
"""A group, a topic and a partition."""


class MetricHistory:
    """The time series behind the console's plots.

    Every series has one value for each entry of `times_ms`. A series of only zeros is dropped.
    """

    def __init__(self) -> None:
        self.times_ms: list[int] = []
        self._is_known: list[bool] = []
        self._series: dict[Key, array[float]] = {}
        self._counters: dict[int, dict[tuple[str, str], float]] = {}
        self._lagging: set[_Place] = set()
        """Where a group's lag was not known to be 0 at the last scrape."""
        self._coordinators: dict[float, int] = {}
        """When a scrape last reported each count of active group coordinators, in ms.

        If the current count is below the highest of the last hour, some consumer groups are missing
        from the metrics.
        """

    def add(self, now_ms: int, samples: Samples) -> None:
        """Append one scrape, which has samples only from the brokers that responded."""
        if self.times_ms and now_ms <= self.times_ms[-1]:  # the clock was set back
            self.times_ms, self._is_known, self._series = [], [], {}
        lags = _lags(samples)
        if self._lacks_lags(now_ms, samples):
            lags = dict.fromkeys(self._lagging, math.nan) | lags
        self._lagging = {place for place, lag in lags.items() if lag}
        values = dict(_gauges(samples, lags))
        counters = {broker: dict(_counters(own)) for broker, own in samples.items()}
        if self.times_ms:
            values |= self._rates(counters, (now_ms - self.times_ms[-1]) / 1000)
        self._counters = counters
        # The series of brokers come first and are exempt from the limit, so totals are always kept.
        for key in sorted(values.keys() - self._series.keys(), key=_rank):
            if values[key] and (len(self._series) < SERIES_MAX or not _rank(key)):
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

    def _lacks_lags(self, now_ms: int, samples: Samples) -> bool:
        """Return whether these metrics lack some lags, because a broker says so, or because fewer
        group coordinators are active than at some time in the last hour.

        A lag that has vanished is then unknown, and must not be plotted as 0.
        """
        every = [each for own in samples.values() for each in own if each.metric == _COORDINATORS]
        active = sum(each.value for each in every if each.labels["state"] == "active")
        recent = {n: ms for n, ms in self._coordinators.items() if now_ms - KEPT_MS <= ms <= now_ms}
        self._coordinators = recent | {active: now_ms}
        has_unknown = any(x.metric == _UNKNOWN and x.value for own in samples.values() for x in own)
        return has_unknown or active < max(self._coordinators)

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

    def of_owner(
        self, kind: str, owner: str, wanted: Callable[[str], bool] = lambda topic: True
    ) -> list[float | None]:
        """Return the `total` of one group's lag in the wanted topics, or of one broker's rate. It
        is also None while the metrics did not have this owner."""
        known = self._series.get((_GROUP_KNOWN if kind == LAG else _BROKER_KNOWN, owner, ""))
        sums = self.total(kind, lambda name, topic: name == owner and wanted(topic))
        return [value if known and known[n] else None for n, value in enumerate(sums)]

    def _rates(
        self, counters: Mapping[int, Mapping[tuple[str, str], float]], seconds: float
    ) -> dict[Key, float]:
        """Return the rates per second and the latency quantiles since the previous scrape.

        A counter that has fallen was reset with its process or its replica, and adds 0.
        """
        rates: dict[Key, float] = {}
        buckets = Counter[float]()
        for broker in counters.keys() & self._counters.keys():
            rates[_BROKER_KNOWN, str(broker), ""] = 1.0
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


def _rank(key: Key) -> int:
    """Order new series by how much a plot needs them. Those of brokers have 0."""
    return 2 if key[0] == _GROUP_KNOWN else bool(key[2])


def _lags(samples: Samples) -> dict[_Place, float]:
    """Return the lag of each group in each partition, which is NaN if it is unknown.

    A coordinator without a replica of a partition may not know the lag. It is then computed from
    the committed offset and the end offset that the partition's leader reports.
    """
    found: dict[str, dict[_Place, float]] = {metric: {} for metric in (*_LAGS, _COMMITTED, _END)}
    for metric, labels, value in chain.from_iterable(samples.values()):
        if metric in found:
            found[metric][labels.get("group", ""), labels["topic"], labels["partition"]] = value
    lags = {}
    for (group, topic, partition), committed in found[_COMMITTED].items():
        end = found[_END].get(("", topic, partition))
        lags[group, topic, partition] = math.nan if end is None else max(0.0, end - committed)
    return lags | found[_LAGS[0]] | found[_LAGS[1]]


def _gauges(samples: Samples, lags: Mapping[_Place, float]) -> Iterator[tuple[Key, float]]:
    """Yield the disk usage of each broker, and the lag of each group in each topic."""
    for broker, own in samples.items():
        yield from (((DISK, str(broker), ""), x.value) for x in own if x.metric == _SIZE)
    sums: dict[Key, float] = {}
    for (group, topic, _), lag in lags.items():
        sums[LAG, group, topic] = sums.get((LAG, group, topic), 0.0) + lag
        sums[_GROUP_KNOWN, group, ""] = 1.0
    yield from sums.items()


def _quantile(buckets: Mapping[float, int], share: float) -> float:
    """Interpolate a quantile of cumulative buckets as Prometheus does. Empty buckets give 0."""
    rank, low, below = share * max(buckets.values(), default=0), 0.0, 0
    for high, count in sorted(buckets.items()):
        if count >= rank > 0 and high != float("inf"):
            return low + (high - low) * (rank - below) / (count - below)
        low, below = (high if high != float("inf") else low), count
    return low if rank else 0.0
