"""Rates how quickly a connection delivers its requests, for the fast share of `request_budget`.

Whenever a request gets memory, the client has a deadline to fill it. Missing the deadline lowers
the connection's rating by one, and completing a request in time raises it. So one lost packet does
not make a fast client a slow one. Time in which the broker does not read is not counted, whether it
lacks memory or is busy.
"""

from collections.abc import Callable
from typing import Final

NEW: Final = 1
"""The rating of a new connection. Below it, a connection is known to be slow."""
PROVEN: Final = 2
"""One request in time gives at least this rating."""
BEST: Final = 4
RAISE_EVERY_US: Final = 1_000_000
"""Above PROVEN, the rating rises only this often, and not right after a longer pause. A slow client
that had to wait looks fast for a moment, because its requests have piled up in the buffers of
sockets and proxies."""
GRACE_US: Final = 100_000
US_PER_BYTE: Final = 1
"""A deadline allows for GRACE_US and a speed of 1 MB/s."""
STEP_BYTES: Final = 16 * 1024
"""The smallest step, which is one TLS record."""


class UploadSpeed:
    """One connection's rating, and the deadline for the request that it is sending."""

    __slots__ = (
        "_due_us",
        "_paused_at_us",
        "_paused_us",
        "_raise_at_us",
        "_read_at_us",
        "_was_emptied",
        "expected",
        "rating",
    )

    def __init__(self) -> None:
        self.rating = NEW
        self.expected = 0
        """How many bytes of the request must have arrived at the deadline; 0 without a deadline."""
        self._due_us = self._raise_at_us = self._paused_us = 0
        self._paused_at_us: int | None = None
        self._read_at_us = 0
        self._was_emptied = False
        """Whether the last read has left the socket empty."""

    def paused_us(self, now_us: int) -> int:
        """Return for how long in all the broker has not read requests that had begun."""
        return self._paused_us + (0 if self._paused_at_us is None else now_us - self._paused_at_us)

    def pause(self, now_us: int) -> None:
        """Count the time as paused until the next call of `expect`."""
        if self._paused_at_us is None:
            self._paused_at_us = now_us

    def expect(self, have: int, reserved: int, now_us: int) -> None:
        """End a pause, and set a deadline if the request has got more memory."""
        self._read_at_us = now_us
        if self._paused_at_us is not None:
            if now_us - self._paused_at_us > RAISE_EVERY_US:
                self._raise_at_us = now_us + RAISE_EVERY_US
            self._paused_us += now_us - self._paused_at_us
            self._paused_at_us = None
        if reserved != self.expected:
            self.expected = reserved
            self._due_us = now_us - self._paused_us + GRACE_US + (reserved - have) * US_PER_BYTE

    def got_piece(self, now_us: int, has_emptied: bool, silence_us: Callable[[], int]) -> None:
        """Count the broker's share of the time since the previous read as paused.

        If neither read has emptied the socket, the broker never waited for the client. Otherwise
        its share is the time since the last bytes arrived, which `silence_us` asks the kernel for.
        An emptied socket alone proves nothing: a full receive window may have stopped the client.
        """
        elapsed_us = now_us - self._read_at_us
        # Shorter times are not worth a system call, and are below the resolution of its clock.
        if elapsed_us > GRACE_US // 10 and self.expected and self._paused_at_us is None:
            if has_emptied or self._was_emptied:
                self._paused_us += min(elapsed_us, silence_us())
            else:
                self._paused_us += elapsed_us
        self._read_at_us = now_us
        self._was_emptied = has_emptied

    def next_step(self, have: int, now_us: int) -> int:
        """Rate a request that has filled its memory, and return how much it should have next."""
        return max(STEP_BYTES, 2 * have) if self._end_deadline(now_us) else have + STEP_BYTES

    def completed(self, now_us: int, best: int) -> None:
        """Rate a request whose last byte has arrived. It can raise the rating up to `best`."""
        may_rise = self.rating < best and (self.rating < PROVEN or now_us >= self._raise_at_us)
        if self._end_deadline(now_us) and may_rise:
            self.rating = max(PROVEN, self.rating + 1)
            self._raise_at_us = now_us + RAISE_EVERY_US

    def _end_deadline(self, now_us: int) -> bool:
        """Return whether the deadline was met, and lower the rating if not."""
        is_met = not self.expected or now_us - self.paused_us(now_us) <= self._due_us
        self.expected = 0
        if not is_met:
            self.rating = max(0, self.rating - 1)
        return is_met
