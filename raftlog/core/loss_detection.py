"""Tells a probe or a snapshot chunk that was lost from one that is only slow.

If a reply is overdue, the leader sends a *check*: an empty message on the same connection, which
cannot overtake the data. Only a reply to a check can show that the data is lost.
"""

from typing import Final

CHECK_DELAY_MAX_US: Final = 2_000_000
"""The longest that late replies to earlier checks can put off the next one."""


class LossDetector:
    """The checks on the data that a leader has last sent to one follower."""

    __slots__ = ("_since_us", "has_checked", "next_check_us")

    def __init__(self) -> None:
        self.has_checked = False
        """Whether a check has followed the data, so that a reply can show its loss."""
        self.next_check_us = 0
        """The earliest time for a check: replies to those of earlier data have then arrived."""
        self._since_us = 0

    def check_sent(self, since_us: int) -> None:
        """Record that a check asks for the reply that is awaited since `since_us`."""
        if not self.has_checked:
            self.has_checked, self._since_us = True, since_us

    def check_sent_in_outage(self, now_us: int) -> None:
        """Record a check of a silent follower. The wait so far says nothing of the link's delay."""
        self.has_checked, self._since_us = True, now_us

    def data_sent(self, now_us: int) -> None:
        """Keep replies to earlier checks from counting for the probe or chunk that is sent now.

        Replies do not say which check they answer. But they trail the first one by at most as long
        as that one took, so the next check waits for that long.
        """
        if self.has_checked:
            self.next_check_us = now_us + min(now_us - self._since_us, CHECK_DELAY_MAX_US)
        self.has_checked = False

    def reset(self) -> None:
        self.has_checked, self.next_check_us = False, 0
