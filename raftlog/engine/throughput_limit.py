"""Finds out by trials whether small appends should get `references` in the write-ahead log."""

from typing import NamedTuple

from raftlog.thresholds import threshold

SMALL_APPEND_BYTES = 8 * 1024
SMALL_APPEND_FILES = threshold(64, tiny=(2, 8))
"""While the disk's throughput is the limit, an append of `SMALL_APPEND_BYTES` gets a reference, in
up to this many files per sync. A smaller one saves nothing, because the sync rewrites the file's
last page and its inode."""
TRIAL_FILES = 4
"""A trial of references begins with so few files per sync, because on a disk without spare IOPS
each one delays all writes."""

SAMPLE_US = threshold(1_000_000, tiny=(20_000, 200_000))
"""The least time between two samples of the disk's counters."""
BUSY_SHARE = 0.75
SLOW_SYNC_US = 8_000
"""The disk is saturated if syncs run for `BUSY_SHARE` of the time, and take this long on average.
Under group commit, even a fast disk is nearly always syncing."""
SPEEDUP_MAX = 2.25
"""References can about double the write rate. More than this means that the disk is faster now."""
SYNC_GROWTH_MAX = 6
"""If syncs take this many times as long as with copies, references count as a total loss. The rate
need not show it: a replica that the others outrun keeps up with fewer, larger syncs."""
SLOWDOWN = 0.8
"""Below this fraction of the rate with copies, references get no further files."""
COLLAPSE = 0.5
"""Below this fraction of the rate with copies, references stop unless they have gains to spend."""
CREDIT_FIRST = 2.0
CREDIT_MAX = 6.0
"""How far references may fall behind the rate with copies, at first and at most, in sample
intervals. The first syncs are slow because they also flush earlier writes."""
BACKOFF_MIN = 5
"""The first wait after references have not paid, in sample intervals. It is short, because noise
can end a trial too, and a replica that still copies falls behind those that have switched."""
DECISION_AGE_MAX = 600
"""After this many sample intervals, the other way is measured again: load and disk may change."""


class DiskSample(NamedTuple):
    """The write-ahead log's running totals at the end of a sync."""

    time_us: int
    syncs: int
    sync_us: int
    copied_bytes: int
    """The bytes written to the write-ahead log itself."""
    durable_bytes: int
    """The bytes made durable, as copies or by reference."""


def _rate(start: DiskSample, end: DiskSample) -> float:
    return (end.durable_bytes - start.durable_bytes) / (end.time_us - start.time_us)


def _mean_sync_us(start: DiskSample, end: DiskSample) -> float:
    return (end.sync_us - start.sync_us) / max(1, end.syncs - start.syncs)


def _shifted(sample: DiskSample, start: DiskSample, end: DiskSample) -> DiskSample:
    """Advance `sample` by all that happened from `start` to `end`, which then counts in no rate."""
    totals = zip(sample, start, end, strict=True)
    return DiskSample(*[total + after - before for total, before, after in totals])


def _is_saturated(start: DiskSample, end: DiskSample) -> bool:
    is_busy = end.sync_us - start.sync_us >= BUSY_SHARE * (end.time_us - start.time_us)
    return is_busy and _mean_sync_us(start, end) >= SLOW_SYNC_US


class _Trial:
    """One period of references, with the measurements of copies that it has to keep up with."""

    def __init__(self, rate: float, sync_us: float, began_us: int) -> None:
        self.baseline_rate = rate
        self.baseline_sync_us = sync_us
        self.began_us = began_us
        self.credit = CREDIT_FIRST
        """What references have gained over copies so far, in sample intervals."""

    def speedup(self, start: DiskSample, end: DiskSample) -> float:
        """Return how much better than copies references have done between two samples.

        A steady producer sets the rate itself, so a loss shows only in the time of the syncs. That
        counts once it has clearly grown more than the rate. The first syncs are exempt, because
        they also flush earlier writes.
        """
        rate_growth = _rate(start, end) / self.baseline_rate
        sync_growth = _mean_sync_us(start, end) / self.baseline_sync_us
        if sync_growth > SYNC_GROWTH_MAX:
            return 0.0
        is_first = start.time_us == self.began_us
        if not is_first and SLOWDOWN * sync_growth > max(1.0, rate_growth):
            return rate_growth / sync_growth
        return rate_growth


class ThroughputLimit:
    """Finds out whether the disk's throughput limits writes, so that small appends need references.

    A disk that has run out of IOPS has the same slow syncs, but references make it several times
    slower. Only trying tells the two apart. So when the disk is saturated, the write rate is noted
    as the baseline, and references are used for as long as they keep up with it. They need not
    raise it, since the other replicas' disks may hold it down. Nor need the disk stay saturated:
    references that relieve it would then switch themselves off.

    The baseline leaves out the times when the write-ahead log is being recycled. That syncs the
    files of all groups, and so saturates a disk that lacks only IOPS. A trial would then add syncs
    at the worst moment, and be compared with a rate that is too low.
    """

    def __init__(self) -> None:
        self.files = 0
        """In how many files per sync small appends get references now. It doubles with each sample
        in which the rate holds up."""
        self._samples: list[DiskSample] = []
        """The last three samples, none from before the last switch."""
        self._recycling_since: DiskSample | None = None
        self._trial: _Trial | None = None
        self._backoff = BACKOFF_MIN
        self._retry_us: int | None = None

    def is_due(self, now_us: int, is_recycling: bool) -> bool:
        """Return whether `add` needs a sample: once per interval, and around each recycling."""
        if is_recycling and not self.files:
            return self._recycling_since is None
        return self._recycling_since is not None or self._has_interval_passed(now_us)

    def add(self, sample: DiskSample, is_recycling: bool) -> None:
        """Update `files` with a sample that is due."""
        if is_recycling and not self.files:
            self._recycling_since = sample
            return
        if (since := self._recycling_since) is not None:
            self._recycling_since = None
            self._samples = [_shifted(each, since, sample) for each in self._samples]
        if self._has_interval_passed(sample.time_us):
            self._decide(sample)

    def _has_interval_passed(self, now_us: int) -> bool:
        return not self._samples or now_us - self._samples[-1].time_us >= SAMPLE_US

    def _decide(self, sample: DiskSample) -> None:
        samples = self._samples = [*self._samples[-2:], sample]
        if self._trial is None:
            if len(samples) == 3 and self._is_worth_trying(samples[0], samples[1], sample):
                sync_us = _mean_sync_us(samples[1], sample)
                self._trial = _Trial(_rate(samples[0], sample), sync_us, sample.time_us)
                self.files = min(TRIAL_FILES, SMALL_APPEND_FILES)
                self._samples = [sample]
        elif not self._still_pays(self._trial, samples[0], samples[-2], sample):
            self._trial = None
            self.files = 0
            self._samples = [sample]
        elif self._trial.speedup(samples[-2], sample) >= SLOWDOWN:
            self.files = min(2 * self.files, SMALL_APPEND_FILES)

    def _is_worth_trying(self, first: DiskSample, previous: DiskSample, last: DiskSample) -> bool:
        if self._retry_us is not None and last.time_us < self._retry_us:
            return False
        # If a sync carries only a few small appends, it is not their bytes that make it slow.
        least_bytes = 4 * SMALL_APPEND_BYTES * (last.syncs - first.syncs)
        if last.copied_bytes - first.copied_bytes < least_bytes or not _rate(first, last):
            return False
        return _is_saturated(first, previous) and _is_saturated(previous, last)

    def _still_pays(
        self, trial: _Trial, first: DiskSample, previous: DiskSample, last: DiskSample
    ) -> bool:
        """Add the last interval's gain or loss to the credit, and return whether to go on."""
        speedup = trial.speedup(previous, last)
        trial.credit += (speedup - 1) * (last.time_us - previous.time_us) / SAMPLE_US
        if trial.credit >= CREDIT_MAX:
            trial.credit = CREDIT_MAX
            self._backoff = BACKOFF_MIN
        has_collapsed = speedup < COLLAPSE
        if trial.credit < 0 or (has_collapsed and trial.credit < CREDIT_FIRST):
            has_load_ended = has_collapsed and not _is_saturated(previous, last)
            if not has_load_ended:
                self._retry_us = last.time_us + self._backoff * SAMPLE_US
                self._backoff = min(4 * self._backoff, DECISION_AGE_MAX)
            return False
        is_disk_faster = _rate(first, last) > SPEEDUP_MAX * trial.baseline_rate
        return not is_disk_faster and last.time_us < trial.began_us + DECISION_AGE_MAX * SAMPLE_US
