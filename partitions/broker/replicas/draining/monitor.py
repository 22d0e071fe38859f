"""Runs the detectors, announces what they find, and carries out the decision whether to drain."""

from collections.abc import Callable, Collection
from dataclasses import dataclass

import structlog

from partitions.broker.replicas.draining.conditions import BrokerConditions
from partitions.broker.replicas.draining.decision import (
    DISK_REASONS,
    DrainDecision,
    DrainReason,
    PeerState,
    decide,
    having,
)
from partitions.broker.replicas.draining.hand_over import Draining
from partitions.broker.replicas.draining.lost_appends import SUSPECT_AFTER, LostAppends
from partitions.broker.replicas.draining.slow_broker import SlowBroker
from partitions.broker.replicas.draining.slow_disk import CHECK_US, SlowDisk
from partitions.broker.replicas.draining.step_down import StepDowns
from raftlog.boundary import PeriodicTask
from raftlog.seams import Reactor

log = structlog.get_logger()


@dataclass(kw_only=True)
class DrainMonitor:
    """Feeds `decide` every second, and whenever the broker reports a change."""

    reactor: Reactor
    conditions: BrokerConditions
    draining: Draining
    disk: SlowDisk
    process: SlowBroker
    appends: LostAppends
    step_downs: StepDowns
    other_causes: Callable[[], dict[DrainReason, bool]]
    """Whether each of the causes holds that need no detector, such as an operator's request."""
    brokers: Callable[[], Collection[int]]
    """The registered brokers."""
    is_automatic: bool
    """The setting `broker.drain.automatic.enable`."""

    def __post_init__(self) -> None:
        self.decision = DrainDecision()
        self._task = PeriodicTask(self.reactor, "automatic drain", self._check)

    def start(self) -> None:
        """Begin the checks. The disk's comes first in each second, so that its result is fresh."""
        self.disk.start()
        self._task.after(CHECK_US)

    def _check(self) -> None:
        self._task.after(CHECK_US)
        self.conditions.expire()
        self.appends.check(is_draining=self.decision.automatic is not None)
        self.update()
        found = {
            PeerState.DISK_SUSPECT: self.disk.watch.is_suspect,
            PeerState.DISK_STALLS: self.disk.watch.stalls,
            PeerState.SUSPECT: self.process.is_suspect() or self.appends.are_lost(SUSPECT_AFTER),
            PeerState.RECOVERING: self.decision.automatic is not None,
            PeerState.BAD_LINK: self.is_automatic and bool(self.appends.peers()),
        }
        self.conditions.announce(PeerState(sum(each.value for each in found if found[each])))
        peers = self.conditions.peers()
        if self.disk.watch.is_suspect or having(peers, PeerState.DISK_SUSPECT):
            self.disk.probe()
        if self.is_automatic:
            self.step_downs.check(having(peers, PeerState.ANY_SUSPECT))

    def end_wait(self) -> None:
        """Stop draining for the causes that are gone, without the usual wait."""
        self.disk.watch.end_wait()
        if self.decision.automatic:
            self.decision = self.decision._replace(until_us=self.reactor.now_us())
        self.update()

    def update(self) -> None:
        """Decide now whether this broker drains, and begin or end the hand-over."""
        disk, peers, before = self.disk.watch, self.conditions.peers(), self.decision.reasons
        found = self.other_causes() | {
            DrainReason.DISK_HANGS: disk.hangs,
            DrainReason.DISK_SLOW: disk.is_slow and not disk.hangs,
            DrainReason.STARVED: self.is_automatic and self.process.is_starved(),
            DrainReason.APPENDS_LOST: self.is_automatic and self.appends.are_lost(),
        }
        causes, now_us = {each for each in found if found[each]}, self.reactor.now_us()
        self.decision = decide(self.decision, causes, peers, len(self.brokers()), now_us)
        reasons = self.decision.reasons
        if (is_slow := bool(reasons & DISK_REASONS)) != bool(before & DISK_REASONS):
            event = "disk slow, others should lead" if is_slow else "disk no longer too slow"
            slow = len(having(peers, PeerState.ANY_SUSPECT)) + disk.is_suspect
            log.warning(event, sync_ms=disk.worst_us // 1000, slow_brokers=slow)
        self.conditions.announce_status(disk_hangs=disk.hangs)
        # New reasons come first, so that the draining does not stop between two reasons.
        for reason in sorted(before ^ reasons, key=lambda each: (each in before, each.name)):
            self.draining.want(reason in reasons, reason)
