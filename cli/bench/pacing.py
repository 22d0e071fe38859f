"""Send records at a fixed rate and measure their latencies. The clock and client are passed in.

The schedule is fixed at the start. A record that cannot be sent when it is due is sent as soon as
possible, and its latency still begins when it was due.
"""

from collections.abc import Callable, Iterable
from math import inf
from typing import Final, Literal

from cli.bench.statistics import LatencyHistogram, Timeline

SLEEP_S_MIN: Final = 0.0002
SLEEP_S_MAX: Final = 0.1
FULL_S: Final = 0.002
"""The sender pauses for this long when the producer's queue is full."""
SLACK: Final = 0.05
SLACK_S: Final = 0.1
"""A fixed-rate benchmark has sustained its rate if it finished late by at most this many seconds,
or by at most the fraction `SLACK` of its planned duration."""
_GROUPS_OF_UNSENT: Final = 1000


class Latencies:
    """A benchmark's latencies, as a histogram and as a time series by scheduled send time."""

    def __init__(self) -> None:
        self.histogram = LatencyHistogram()
        self.timeline = Timeline()

    def add(self, due_s: float, took_s: float, count: int = 1) -> None:
        """Count `count` records that were due at `due_s` and had the latency `took_s`."""
        self.histogram.add(took_s, count)
        self.timeline.add(due_s, took_s)


class Pacer:
    """A pacer sends a benchmark's records at a fixed rate, and collects their latencies.

    Records are numbered. The warm-up's records have negative numbers, and are not measured. `run`,
    `acknowledged` and `received` may each be called from a different thread.
    """

    def __init__(
        self, per_second: float, warmup: int, count: int, clock: Callable[[], float]
    ) -> None:
        self.per_second, self.count = per_second, count
        self._next, self._clock = -warmup, clock
        self._zero_s = clock() + warmup / per_second
        self.acknowledgement, self.end_to_end = Latencies(), Latencies()
        self.send_delay = LatencyHistogram()
        """How long after their due time records were handed to the producer."""
        self.good = self.failed = self.unsent = self.reports = self.arrivals = 0
        """Counts of the records that were acknowledged (`good`), failed, were never sent, got a
        delivery report (`reports`), and reached the consumer (`arrivals`).

        Only `reports` and `arrivals` include the records of the warm-up.
        """
        self.last_error = ""
        self.queue_was_full = False
        self._fastest_s = inf
        self._sent_s = self._ended_s = 0.0
        self._waited: list[tuple[float, float, int]] = []
        """Records that were never sent are kept in groups of (due time, time given up, count)."""

    def _now_s(self) -> float:
        return self._clock() - self._zero_s

    def run(
        self,
        send: Callable[[int], bool],
        sleep: Callable[[float], object],
        look: Callable[[], object],
        grace_s: float,
    ) -> None:
        """Send each record at its scheduled time, and call the progress callback `look` regularly.

        `send` takes a record's number, and returns False if the producer's queue is full. Records
        that are still unsent `grace_s` seconds after the planned end are never sent.
        """
        last_s, looked_s = self.count / self.per_second + grace_s, -inf
        while self._next < self.count:
            now_s, due_s = self._now_s(), self._next / self.per_second
            if now_s - looked_s >= SLEEP_S_MAX:
                looked_s = now_s
                look()
            if now_s < due_s:
                sleep(min(max(due_s - now_s, SLEEP_S_MIN), SLEEP_S_MAX))
            elif now_s > last_s:
                self._give_up(now_s)
            elif send(self._next):
                if self._next >= 0:
                    self.send_delay.add(now_s - due_s)
                self._next += 1
            else:
                self.queue_was_full = True
                sleep(FULL_S)
        self._sent_s = self._now_s()

    def _give_up(self, now_s: float) -> None:
        """Stop sending, and remember how long each unsent record has waited since its scheduled
        time.

        That wait later counts as the record's latency, because leaving out the slowest records
        would make the result look better than it is.
        """
        first = max(self._next, 0)
        self.unsent, self._next = self.count - first, self.count
        step = self.unsent // _GROUPS_OF_UNSENT + 1
        self._waited = [
            (number / self.per_second, now_s, min(step, self.count - number))
            for number in range(first, self.count, step)
        ]

    def acknowledged(self, number: int, error: str = "") -> None:
        """Record a delivery report. A failed record counts with the time until its failure."""
        self.reports += 1
        if number < 0:
            return
        due_s, self._ended_s = number / self.per_second, self._now_s()
        took_s = self._ended_s - due_s
        self.acknowledgement.add(due_s, took_s)
        if error:
            self.failed, self.last_error = self.failed + 1, error
        else:
            self.good += 1
            self._fastest_s = min(self._fastest_s, took_s)

    def received(self, numbers: Iterable[int], at_s: float) -> None:
        """Record that the consumer received the records with these numbers at the clock's time
        `at_s`."""
        for number in numbers:
            self.arrivals += 1
            if number >= 0:
                due_s = number / self.per_second
                self.end_to_end.add(due_s, at_s - self._zero_s - due_s)

    def finish(self) -> None:
        """Add a latency for each record that the benchmark gave up sending: the time from its
        scheduled send until the benchmark gave up. Call this once, after the threads that report
        acknowledgements and arrivals have finished."""
        for due_s, until_s, count in self._waited:
            self.acknowledgement.add(due_s, until_s - due_s, count)
            self.end_to_end.add(due_s, until_s - due_s, count)

    @property
    def unread(self) -> int:
        """Return the number of acknowledged records that the consumer has not received."""
        return max(self.good + self.unsent - self.end_to_end.histogram.count, 0)

    @property
    def seconds(self) -> float:
        """Return how many seconds the fixed-rate measurement took, and at least its planned
        duration.

        The lowest latency of any record is subtracted, so that the network's round trip does not
        count as falling behind the schedule.
        """
        trip_s = self._fastest_s if self.good else 0
        return max(self._ended_s - trip_s, self._sent_s, self.count / self.per_second)

    def limit(self) -> Literal["client", "cluster"] | None:
        """Return the bottleneck, "client" or "cluster", if the benchmark did not sustain its fixed
        rate, and None if it did."""
        planned_s = self.count / self.per_second
        behind_s = self.seconds - planned_s
        if behind_s <= max(SLACK * planned_s, SLACK_S) and self.good == self.count:
            return None
        # The client is to blame if late sending explains most of the delay, and the cluster caused
        # neither back pressure nor errors.
        sent_late = self._sent_s - planned_s > behind_s / 2
        return "client" if sent_late and not (self.queue_was_full or self.failed) else "cluster"
