"""Send records at a fixed rate and measure their latencies. The clock and client are passed in.

The schedule is fixed at the start. A record that cannot be sent when it is due is sent as soon as
possible, and its latency still begins when it was due.
"""

from __future__ import annotations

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
"""The rate counts as kept if the run was late by at most the share `SLACK`, or by `SLACK_S`."""
_GROUPS_OF_UNSENT: Final = 1000


class Latencies:
    """This holds latencies as a histogram, and as a timeline by the time each record was due."""

    def __init__(self) -> None:
        self.histogram = LatencyHistogram()
        self.timeline = Timeline()

    def add(self, due_s: float, took_s: float, count: int = 1) -> None:
        """Count `count` records that were due at `due_s` and had the latency `took_s`."""
        self.histogram.add(took_s, count)
        self.timeline.add(due_s, took_s)


class Pacer:
    """A pacer schedules one run at a fixed rate, and collects its latencies.

    Records are numbered. Those of the warm-up have negative numbers, and are not measured. `run`,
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
        """This measures how long after their due time records were handed to the producer."""
        self.good = self.failed = self.unsent = self.reports = self.arrivals = 0
        """These count records by outcome. Only `reports` and `arrivals` include the warm-up."""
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
        """Send each record when it is due, and call `look` regularly.

        `send` returns False if the producer's queue is full. Records that are still unsent
        `grace_s` after the planned end are given up.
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
        """Give up the unsent records. They would have been the slowest, so their wait so far
        counts."""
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
        """Add the unsent records to the latencies. Call this after the other threads have
        finished."""
        for due_s, until_s, count in self._waited:
            self.acknowledgement.add(due_s, until_s - due_s, count)
            self.end_to_end.add(due_s, until_s - due_s, count)

    @property
    def unread(self) -> int:
        """Return the number of acknowledged records that the consumer has not received."""
        return max(self.good + self.unsent - self.end_to_end.histogram.count, 0)

    @property
    def seconds(self) -> float:
        """Return the run's duration, less the round trip that even the fastest record needed."""
        trip_s = self._fastest_s if self.good else 0
        return max(self._ended_s - trip_s, self._sent_s, self.count / self.per_second)

    def limit(self) -> Literal["client", "cluster"] | None:
        """Return whether the client or the cluster failed to keep the rate, or None if it was
        kept."""
        planned_s = self.count / self.per_second
        behind_s = self.seconds - planned_s
        if behind_s <= max(SLACK * planned_s, SLACK_S) and self.good == self.count:
            return None
        # The client is to blame if late sending explains most of the delay, and the cluster caused
        # neither back pressure nor errors.
        sent_late = self._sent_s - planned_s > behind_s / 2
        return "client" if sent_late and not (self.queue_was_full or self.failed) else "cluster"
