"""Minimizes a schedule: removes events for as long as the same invariant breaks.

First in bulk (all reads, all events of one node, all messages of one kind), then by delta debugging
(Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input", 2002): in pieces of
half the length, a quarter, down to single events. After every success, events without effect are
removed too, and each `deliver` is updated with the frame that it delivered. The search is
deterministic, so the same schedule always shrinks to the same result.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from raftlog.core.timing import Timing
from raftlog.testing.shrinking.formatting import kind_of
from raftlog.testing.shrinking.player import Player
from raftlog.testing.shrinking.schedule import SETTINGS, EventSchedule, ScheduleEvent
from raftlog.testing.simulation.options import SimOptions

EVENTS_MAX = 600_000
"""The search for the fewest inputs that reproduce a simulation's failure stops, with its best
result, after replaying this many inputs in total. That takes about a minute."""


class Minimizer:
    """Searches for the fewest recorded inputs that reproduce a simulation's failure. `schedule` is
    the shortest list so far that breaks `invariant`."""

    def __init__(
        self, schedule: EventSchedule, invariant: str, events_max: int = EVENTS_MAX
    ) -> None:
        self.schedule = schedule
        self.invariant = invariant
        self.replays = 0
        self._left = events_max

    def run(self) -> bool:
        """Shorten the list of recorded events as far as the failure still occurs. Return False if
        even the complete list does not reproduce it."""
        if not self._holds_up(self.schedule.options, self.schedule.events):
            return False
        self._simplify_passes()
        self._map(lambda event: event._replace(draws=()))
        self._in_bulk()
        self._in_pieces()
        self._without_draws()
        self._simplify_options()
        self._simplify_times()
        self._in_bulk()
        self._in_pieces()
        self._renumber()
        return True

    def _holds_up(self, options: SimOptions, events: Sequence[ScheduleEvent]) -> bool:
        """Replay `events`. If they still reproduce the failure that is being minimized, keep those
        that had an effect as the best result so far, and return True."""
        if self._left <= 0:
            return False
        self.replays += 1
        self._left -= len(events)
        played = Player(options).play(events)
        if played.invariant != self.invariant:
            return False
        self.schedule = EventSchedule(options, tuple(played.events))
        return True

    def _keep(self, wanted: Callable[[ScheduleEvent], bool]) -> bool:
        events = self.schedule.events
        fewer = [event for event in events if wanted(event)]
        return len(fewer) < len(events) and self._holds_up(self.schedule.options, fewer)

    def _map(self, change: Callable[[ScheduleEvent], ScheduleEvent]) -> bool:
        return self._holds_up(self.schedule.options, list(map(change, self.schedule.events)))

    # ----------------------------------------------------------------------------------- fewer

    def _in_bulk(self) -> None:
        for nodes in sorted({event.node for event in self.schedule.events}, reverse=True):
            self._keep(lambda event, node=nodes: node not in (event.node, event.peer))  # type: ignore[misc]
        for word in dict.fromkeys(event.word for event in self.schedule.events):
            self._keep(lambda event, word=word: event.word != word)  # type: ignore[misc]
        for group in dict.fromkeys(map(_group, self.schedule.events)):
            self._keep(lambda event, group=group: _group(event) != group)  # type: ignore[misc]

    def _in_pieces(self) -> None:
        size = len(self.schedule.events) // 2
        while size and self._left > 0:
            shorter = self._pass(size)
            if size > 1 or not shorter:
                size //= 2

    def _pass(self, size: int) -> bool:
        """Try to remove each block of `size` consecutive inputs from the failing simulation, where
        it still fails without them. Return whether any was removed."""
        before = len(self.schedule.events)
        start = 0
        while start < len(self.schedule.events):
            events = self.schedule.events
            if not self._holds_up(self.schedule.options, events[:start] + events[start + size :]):
                start += size
        return len(self.schedule.events) < before

    # ----------------------------------------------------------------------------------- simpler

    def _simplify_passes(self) -> None:
        """Simplify the failing schedule by letting the event loop flush after every input, which
        makes the `pass` events (ends of loop iterations) unnecessary. Keep that if it still
        fails."""
        options = replace(self.schedule.options, pass_us=0)
        if options != self.schedule.options:
            events = [event for event in self.schedule.events if event.word != "pass"]
            self._holds_up(options, events)

    def _without_draws(self) -> None:
        """Replace the recorded random election timeouts by the shortest possible ones, wherever the
        simulation still fails in the same way."""
        if not self._map(lambda event: event._replace(draws=())):
            self._one_by_one(lambda event: event._replace(draws=()))

    def _simplify_options(self) -> None:
        for options in _simpler(self.schedule.options):
            self._holds_up(options(self.schedule.options), self.schedule.events)

    def _simplify_times(self) -> None:
        """Remove the timestamps of the recorded inputs wherever the simulation still fails, so that
        only timers advance the clocks. Round the others up to whole milliseconds if possible."""
        if self.schedule.options.timing.lease_reads:
            return  # leases rely on clocks that run alike, as they did in the run
        if not self._map(lambda event: event._replace(at_us=0)):
            self._map(lambda event: event._replace(at_us=-(-event.at_us // 1000) * 1000))
            self._one_by_one(lambda event: event._replace(at_us=0))

    def _one_by_one(self, change: Callable[[ScheduleEvent], ScheduleEvent]) -> None:
        position = 0
        while position < len(self.schedule.events):
            events = self.schedule.events
            changed = change(events[position])
            if changed != events[position]:
                self._holds_up(
                    self.schedule.options, (*events[:position], changed, *events[position + 1 :])
                )
            position += 1

    def _renumber(self) -> None:
        """Renumber the simulated clients' reads and writes from 1, to make the minimized list of
        inputs easier to read."""
        numbers: dict[int, int] = {}
        for event in self.schedule.events:
            if event.word in ("write", "read"):
                numbers[event.number] = len(numbers) + 1
        self._map(lambda event: _renumbered(event, numbers))


def _renumbered(event: ScheduleEvent, numbers: dict[int, int]) -> ScheduleEvent:
    if event.word in ("write", "read"):
        return event._replace(number=numbers[event.number])
    return event


def _group(event: ScheduleEvent) -> tuple[str, int, int, str]:
    return event.word, event.node, event.peer, kind_of(event.message)


def _simpler(options: SimOptions) -> Iterator[Callable[[SimOptions], SimOptions]]:
    """Yield functions that each simplify a simulation's options, by resetting one towards its
    default."""
    usual, default = SimOptions(seed=0), Timing()
    yield lambda now: replace(now, nodes=min(3, now.nodes))
    for name in SETTINGS:
        if name != "nodes" and getattr(options, name) != getattr(usual, name):
            yield lambda now, name=name: replace(now, **{name: getattr(usual, name)})  # type: ignore[misc]
    yield lambda now: replace(now, timing=default)
    for name in Timing._fields:
        if getattr(options.timing, name) != getattr(default, name):
            yield lambda now, name=name: replace(  # type: ignore[misc]
                now, timing=now.timing._replace(**{name: getattr(default, name)})
            )
