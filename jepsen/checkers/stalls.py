"""Measures for how long clients waited while the system served none of them.

A client that hangs in a read or in a compare-and-set cannot begin a write. So failed writes alone,
which `availability` follows for each key, miss an outage in which all clients hang that way.
"""

from collections.abc import Hashable, Mapping
from typing import Final

from jepsen.checkers.expectations import Expects
from jepsen.histories.operation import FAIL, OK, Op

PROMPT_NS: Final = 250_000_000
"""A conditional operation that fails sooner than this was answered: its condition did not hold."""
Pending = Mapping[int | str, tuple[Op, list[Hashable]]]
"""Each process's operation in progress, with the keys that it writes."""


class Stalls:
    """Finds the longest stall from one moment on. All times are in nanoseconds."""

    def __init__(self, moment: int, pending: Pending, expects: Expects) -> None:
        """The caller keeps `pending` up to date."""
        self._pending = pending
        self._conditional = expects.conditional
        self._since = moment if pending else None
        """When the current stall began; None while nobody waits."""
        self._has_errors = False
        self._has_timed_out_write = False
        """Whether a conditional write has failed slowly in this stall, which no read then ends."""
        self._longest = 0
        self.before_first_write: int | None = None
        """The longest stall until a write succeeded; None if none has."""

    def longest(self, now: int) -> int:
        return self._longest if self._since is None else max(self._longest, now - self._since)

    def invoked(self, time: int) -> None:
        if self._since is None:
            self._since = time

    def completed(self, invoke: Op, end: Op, *, is_write: bool) -> None:
        """Take note of an operation that is no longer pending."""
        is_conditional = invoke.f in self._conditional
        if end.type == OK and (is_write or is_conditional):
            self._end_stall(end.time)
            if is_write and self.before_first_write is None:
                self.before_first_write = self._longest
        elif end.type == OK:
            self._read_succeeded(end.time)
        elif end.type != FAIL or not is_conditional:
            self._has_errors = True
        elif end.time - invoke.time >= PROMPT_NS:
            self._has_errors = True
            self._has_timed_out_write |= is_write
        elif not self._has_errors:  # Among errors, it is probably one more.
            self._end_stall(end.time)

    def _read_succeeded(self, now: int) -> None:
        """End the stall, except for the writes that wait: a system may serve only reads."""
        since = self._since
        if since is not None and not self._has_timed_out_write:
            self._end_stall(now)
            if writes := [op.time for op, keys in self._pending.values() if keys]:
                self._since = max(since, min(writes))

    def _end_stall(self, now: int) -> None:
        self._longest = self.longest(now)
        self._since = now if self._pending else None
        self._has_errors = self._has_timed_out_write = False
