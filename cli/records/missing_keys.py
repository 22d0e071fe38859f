"""Keeps lines without a key from a compacted topic.

The broker would refuse the whole batch of such a record, and with it the good lines around it.
"""

from collections.abc import Callable
from functools import cached_property
from typing import Final

from cli.terminal.output import note
from partitions.clients.kafka import NO_RETRY
from partitions.clients.tools.admin import connecting
from partitions.clients.tools.admin.subjects import follow
from partitions.clients.tools.admin.topics import is_compacted
from partitions.clients.tools.errors import Failed, TimedOut, Unreachable
from partitions.clients.tools.target import Target, step_s

POLICY_S: Final = 5.0
"""The longest wait for each response about the topic's cleanup.policy."""


class MissingKeys:
    """Decides what becomes of the lines without a key. `refuse` gets the numbers of those that
    fail."""

    def __init__(self, topic: str, target: Target, refuse: Callable[[int], None]) -> None:
        self._topic = topic
        self._target = target
        self._refuse = refuse

    def admits(self, number: int, is_blank: bool) -> bool:
        """Return whether the line with this number, which has no key, is to be sent."""
        if not self._needs_keys:
            return True
        if not is_blank:
            self._refuse(number)
        return False

    @cached_property
    def _needs_keys(self) -> bool:
        """Return whether the topic, or a delay topic's target, is known to be compacted."""
        try:
            with connecting.connected(self._target) as client:
                client.retry = NO_RETRY
                client.timeout_s = step_s(POLICY_S, self._target.timeout_s)
                connecting.complete(connecting.greet(client))
                topic, may_ask = connecting.complete(follow(client, self._topic))
                return may_ask and connecting.complete(is_compacted(client, topic))
        except Failed as error:
            if isinstance(error, TimedOut | Unreachable):
                check = f"whether {self._topic} needs keys"
                note(f"quorate: warning: could not check {check}: {error.message}")
            return False
