"""Drains a broker whose process is starved, or whose appends do not arrive.

Three rules keep that from doing more harm than the fault:

- A broker begins only if at most half of the brokers are suspect, counting itself and those with
  slow disks. It announces a suspicion seconds before it acts, so if all fall ill, nothing moves.
- It goes on when others fall ill later. Otherwise they would take turns.
- It leads again after a minute of health, and each relapse doubles that wait. It cuts the wait
  short for a peer that drains because of its disk or its links, but not for a starved one:
  starvation may follow the load from broker to broker.

    notice "condition": "suspect" or "recovering" every second, and then "well" once

Earlier releases ignore the notice and send none.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Final, Protocol

from metadata.rpc import Rpc
from partitions.replicas.drain_reasons import DrainReason
from partitions.replicas.lost_appends import LostAppends
from partitions.replicas.slow_disk import CHECK_US, SlowDisk, may_hand_over
from raftlog.boundary import PeriodicTask
from raftlog.cbor_schema import Text
from raftlog.engine import Engine
from raftlog.types import ReplicaId

TOPIC: Final = "condition"
WELL, SUSPECT, RECOVERING = "well", "suspect", "recovering"
VALID_CHECKS: Final = 30
"""A notice outlasts its sender's pauses and reconnections for this many checks. They are counted
instead of time, so that this broker's own pauses do not make its peers look well."""
WAIT_MIN_US: Final = 60_000_000
WAIT_MAX_US: Final = 3_600_000_000


class Starvation(Protocol):
    """Tells whether this process is kept from running."""

    def is_starved(self) -> bool:
        """Return whether that is certain, and goes on."""

    def is_suspect(self) -> bool:
        """Return whether there are first signs of it."""


def next_wait_us(last_wait_us: int, led_us: int) -> int:
    """Return how long a broker must be healthy, if it drains again after leading for `led_us`."""
    is_relapse = last_wait_us > 0 and led_us < WAIT_MAX_US
    return min(2 * last_wait_us, WAIT_MAX_US) if is_relapse else WAIT_MIN_US


class AutomaticDrain:
    """Decides every second whether this broker should leave the leading to healthier ones."""

    def __init__(
        self,
        *,
        engine: Engine,
        rpc: Rpc,
        disk: SlowDisk,
        process: Starvation,
        appends: LostAppends,
        brokers: Callable[[], Collection[int]],
        is_enabled: bool,
        changed: Callable[[], None],
    ) -> None:
        """`brokers()` returns the registered brokers. `changed` is called when `reason` changes."""
        self._reactor, self._reach, self._rpc = engine.reactor, engine.reachability, rpc
        self._disk, self._process, self._appends = disk, process, appends
        self._brokers = brokers
        self._is_enabled = is_enabled
        self._changed = changed
        self.reason: DrainReason | None = None
        self.wait_us = 0
        """How long this broker has to be healthy before it leads again."""
        self._ill_us = self._drained_us = 0
        """When it was last found ill, and last found draining."""
        self._checks = 0
        self._announced = WELL
        self._notices: dict[int, tuple[str, int]] = {}
        """Each peer's condition, and the check at which that expires."""
        self._task = PeriodicTask(engine.reactor, "automatic drain", self._check)
        rpc.listen(TOPIC, Text(100), self._notified)

    def start(self) -> None:
        """Schedule the next check."""
        self._task.after(CHECK_US)

    def suspects(self) -> set[int]:
        """Return the peers that report signs of starvation, of lost appends or of a slow disk."""
        return self._peers_in(SUSPECT) | self._disk.suspects()

    def _peers_in(self, condition: str) -> set[int]:
        notices = self._notices.items()
        return {node for node, (said, end) in notices if said == condition and self._checks < end}

    def _notified(self, sender: ReplicaId, condition: str) -> None:
        self._notices[sender.node] = condition, self._checks + VALID_CHECKS

    def _check(self) -> None:
        self.start()
        self._checks += 1
        self._appends.check(is_draining=self.reason is not None)
        found = DrainReason.STARVED if self._process.is_starved() else None
        if self._appends.are_lost():
            found = DrainReason.APPENDS_LOST
        before, self.reason = self.reason, self._decide(found)
        self._announce()
        if self.reason is not before:
            self._changed()
        if self.reason is DrainReason.APPENDS_LOST:
            self._appends.step_down(self.suspects())

    def _decide(self, found: DrainReason | None) -> DrainReason | None:
        now_us = self._reactor.now_us()
        if found is not None:
            self._ill_us = now_us
        if self.reason is None:
            if found is None or not self._may_begin(found):
                return None
            self.wait_us = next_wait_us(self.wait_us, now_us - self._drained_us)
        self._drained_us = now_us
        draining = sum(map(self._reach.drains, self.suspects())) + 1
        has_recovered = now_us - self._ill_us >= self.wait_us
        if has_recovered or not may_hand_over(draining, len(self._brokers())):
            return None
        return found or self.reason

    def _may_begin(self, found: DrainReason) -> bool:
        connected, unwell = self._reach.connected_nodes(), self.suspects()
        if found is DrainReason.STARVED:
            unwell |= self._peers_in(RECOVERING)
        return (
            self._is_enabled
            and may_hand_over(len(unwell) + 1, len(unwell.union(connected)) + 1)
            and any(node not in unwell and not self._reach.drains(node) for node in connected)
        )

    def _announce(self) -> None:
        condition = WELL if self.reason is None else RECOVERING
        if self._process.is_suspect() or self._appends.is_suspect():
            condition = SUSPECT
        if condition != WELL or self._announced != WELL:
            for node in self._reach.connected_nodes():
                self._rpc.notify(node, TOPIC, condition)
        self._announced = condition
