"""Logs changes of leaders, in few lines.

A failed broker moves hundreds of leaderships at once, and an election takes a moment: changes
within GATHER_US are one line, and a missing controller is reported after MISSED_US. The first
leader of a new partition is not a change.
"""

import structlog

from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.leaders import NOBODY, LeaderTable
from metadata.cluster.quorum.leader_notices import LeaderNotices
from metadata.cluster.quorum.replica import MetadataReplica
from raftlog.boundary import PeriodicTask
from raftlog.ready import SoftState
from raftlog.seams import Reactor, Timer

log = structlog.get_logger()

GATHER_US = 1_000_000
MISSED_US = 3_000_000
FIRST_TERM = 1


class LeadershipLog:
    """Logs the leaderships that this broker gains and loses, and changes of the controller."""

    def __init__(
        self, reactor: Reactor, node: int, metadata: MetadataReplica, leader_notices: LeaderNotices
    ) -> None:
        """Subscribe to leader changes."""
        self._reactor = reactor
        self._node = node
        self._table: LeaderTable = leader_notices.table
        self._led: dict[int, int] = {}
        """The term of each Raft group that this broker led at the last log line."""
        self._version = 0
        """The leader table had this version at the last log line."""
        self._gathering = PeriodicTask(reactor, "log of leaderships", self._tell_leaderships)
        self._controller: tuple[int, int] | None = None
        """The broker id and term of the controller that was last seen."""
        self._missed: Timer | None = None
        self._lacking = False
        leader_notices.watch(self._leaders_changed)
        metadata.watch(self._image_changed)
        metadata.watch_leadership(self._controller_changed)

    # --- partitions

    def _image_changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        for topic in delta.topics_deleted:
            for partition in topic.partitions:
                self._led.pop(partition.group, None)

    def _leaders_changed(self) -> None:
        if not self._gathering.is_due:
            self._gathering.after(GATHER_US)

    def _tell_leaderships(self) -> None:
        """Log how many leaderships were gained and lost since the last line. Only the changed rows
        of the leader table are read, because a wave of elections lasts many seconds."""
        delta = self._table.since(self._version, limit=len(self._table))
        self._version = delta.version
        lost = taken = 0
        for group, term, node in delta.rows:
            before = self._led.pop(group, None)
            if node == self._node:
                self._led[group] = term
                taken += before != term and term > FIRST_TERM
            else:
                lost += before is not None and node != NOBODY
        if taken or lost:
            log.info("leaderships changed", taken=taken, lost=lost, led=len(self._led))

    # --- controller

    def _controller_changed(self, state: SoftState) -> None:
        if state.leader is None:
            if self._missed is None and self._controller is not None:
                due = self._reactor.now_us() + MISSED_US
                self._missed = self._reactor.call_at(due, self._tell_missed)
            return
        if not state.confirmed:
            return
        if self._missed is not None:
            self._missed.cancel()
            self._missed = None
        found = (state.leader.node, state.term)
        if found != self._controller or self._lacking:
            self._controller, self._lacking = found, False
            if found[0] != self._node:  # the new controller logs it itself
                log.info("controller found", controller=found[0], term=found[1])

    def _tell_missed(self) -> None:
        assert self._controller is not None
        self._lacking = True
        log.warning(
            "no controller: the metadata quorum does not respond",
            last=self._controller[0],
            reason="is a majority of the voters running and connected?",
            effect="existing partitions with a majority are served; no topic can be created, "
            "and no broker can join",
        )
