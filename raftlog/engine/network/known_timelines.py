"""Keeps a node's view of all `timelines`: it follows the peers, stores the view, and passes it on.

The view has to be in every snapshot of the disk that has its consequences. So it is stored as
control records of the write-ahead log, one for each node, which are refreshed before each group
commit of an election. Under load only the peers' latest group commits change. These have one small
control record of their own, which is refreshed before each change of the metadata, and otherwise
once in a heartbeat interval. Only a start writes a group commit just for control records.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from struct import Struct
from typing import Final

from raftlog.disk.known_peers import ENTRIES_MAX
from raftlog.engine.engine import Engine
from raftlog.engine.network import frames, timelines
from raftlog.engine.network.timelines import Timeline, TimelineRun
from raftlog.types import ReplicaId
from raftlog.wal.wal import Wal

SEND_US: Final = 10_000_000
"""Changes of the timelines are sent to the peers at this interval. Elections and new connections
send them at once."""
_NO_RECORD: Final = b""
_HEARD_KEY: Final = 1 << 32
"""The peers' latest group commits are stored in the control record with this key. The other keys
are node ids."""
_HEARD: Final = Struct(">iqQ")
"""Each row holds a node id, the incarnation of its process, and the last group commit that it has
reported."""


def forget_timelines(wal: Wal, me: ReplicaId) -> None:
    """Delete the stored timelines of all other nodes, so that their directories are accepted as
    they are. This takes effect with the next group commit."""
    for node in list(wal.control_records):
        if node != me.node:
            wal.set_control_record(node, _NO_RECORD)


class KnownTimelines:
    """Keeps the timeline of each node's latest directory, including this node's own. A timeline
    lists the processes that have run on a directory."""

    def __init__(
        self,
        engine: Engine,
        incarnation: int,
        recovery: int,
        on_stale_directory: Callable[[int], None],
    ) -> None:
        """`on_stale_directory(node)` is called if a connected node shows that this process has
        started on a copy."""
        self._engine, self._me, self._on_stale_directory = engine, engine.me, on_stale_directory
        self.all: dict[ReplicaId, Timeline] = {}
        self._load(engine.wal.control_records)
        first = engine.wal.first_round
        run = TimelineRun(max(0, engine.reactor.wall_ms()), incarnation, recovery, first, first)
        self.all[self._me] = timelines.continued(self.all.get(self._me, ()), run)
        self._peers: dict[int, tuple[ReplicaId, int]] = {}
        """This maps the node id of each peer that supports timelines to its directory and
        incarnation."""
        self._unsent: dict[ReplicaId, Timeline] = {}
        self._has_event = False
        """This is true if the unsent changes include a process's start or first vote, which must be
        passed on at once."""
        self._sent_us = engine.reactor.now_us()
        self._run = self.all[self._me][-1]
        self._store(self._me)
        # With a group commit of its own, this run overlaps every other one that begins on the same
        # state.
        engine.wal.stage_empty_round()
        engine.before_group_commit = self._before_group_commit
        engine.links.on_timelines = self._receive
        if self._run.is_catching_up:
            engine.catch_up_before_voting()

    def _load(self, control_records: Mapping[int, bytes]) -> None:
        for key, record in control_records.items():
            if key != _HEARD_KEY:
                self.all |= timelines.decode(record)
        rows = _HEARD.iter_unpack(control_records.get(_HEARD_KEY, _NO_RECORD))
        heard = {(node, incarnation): number for node, incarnation, number in rows}
        for replica, timeline in self.all.items():
            news = [
                run._replace(last_round=heard[replica.node, run.incarnation])
                for run in timeline
                if (replica.node, run.incarnation) in heard
            ]
            if (after := timelines.merged(timeline, news)) != timeline:
                self.all[replica] = after
                self._store(replica)  # The small control record is about to be replaced.

    @property
    def own(self) -> Timeline:
        """Return the timeline of this node's own data directory."""
        return self.all[self._me]

    def for_hello(self, size_max: int, first: int | None) -> dict[ReplicaId, Timeline]:
        """Return the timelines for a hello, within `size_max` bytes: this node's whole timeline,
        and the latest run of as many others as fit.

        The node `first`, which receives the hello, is the first of those others.
        """
        self.refresh()
        chosen = {self._me: self.own}
        size = timelines.encoded_bytes(self.own)
        if size > size_max:
            return {}
        for replica in sorted(self.all, key=lambda each: (each.node != first, each)):
            latest = timelines.latest(self.all[replica])
            if replica != self._me and size + timelines.encoded_bytes(latest) <= size_max:
                chosen[replica] = latest
                size += timelines.encoded_bytes(latest)
        return chosen

    def accepted(self, replica: ReplicaId, incarnation: int, timeline: Timeline | None) -> None:
        """Merge the timeline of a peer that has just connected, and send it this node's view.

        `timeline` is empty while the peer keeps none, and None if its release does not know the
        frame TIMELINES.
        """
        self._peers.pop(replica.node, None)
        if timeline is not None:
            self._peers[replica.node] = replica, incarnation
            self._learn(replica, timeline)
            self.send()
            self._send_all(replica.node)

    def _before_group_commit(self, is_election: bool) -> None:
        """Update the control records before a group commit. In an election, also send the changes
        to the peers at once, ahead of this node's vote and of its requests for votes."""
        if is_election:
            self.refresh()
            self.send()
        else:
            heard, peers = self._engine.links.heard_rounds, self._peers.items()
            rows = [
                _HEARD.pack(node, peer[1], heard[node]) for node, peer in peers if node in heard
            ]
            self._engine.wal.set_control_record(_HEARD_KEY, b"".join(rows))

    def refresh(self) -> None:
        """Update the timelines with the group commits that this node and its peers have made
        durable since the last call."""
        engine = self._engine
        for node, (replica, _) in self._peers.items():
            heard, run = engine.links.heard_rounds.get(node, 0), self._run_of(node)
            if run is not None and heard > run.last_round:
                self._learn(replica, (run._replace(last_round=heard),))
        own = self._run._replace(last_round=engine.wal.durable_round, has_voted=engine.has_voted)
        self._learn(self._me, (own,))

    def send(self) -> None:
        """Tell the peers what has changed, so that they also know the nodes that they have no
        connection to."""
        if self._unsent:
            body, self._unsent, self._has_event = timelines.encode(self._unsent), {}, False
            for node in self._peers:
                self._engine.links.send_frame(node, frames.TIMELINES, [body])

    def _send_all(self, node: int) -> None:
        self._engine.links.send_frame(node, frames.TIMELINES, [timelines.encode(self.all)])

    def _run_of(self, node: int) -> TimelineRun | None:
        replica, incarnation = self._peers.get(node, (self._me, None))
        runs = reversed(self.all.get(replica, ()))
        return next((run for run in runs if run.incarnation == incarnation), None)

    def tick(self) -> None:
        """Send the peers any changes if that is due. Also record when all groups may vote again, so
        that the next process need not catch up."""
        if (now_us := self._engine.reactor.now_us()) - self._sent_us >= SEND_US:
            self._sent_us = now_us
            self.refresh()
            self.send()
        if self._run.is_catching_up and self._engine.has_caught_up():
            self._set_catching_up(False)

    def _receive(self, sender: ReplicaId, body: bytes) -> None:
        """Merge the timelines that a peer has sent. Connected nodes share one history, so their
        views can always be merged."""
        was_unknown = self._run_of(sender.node) is None
        for replica, news in timelines.decode(body).items():
            if replica == self._me:
                self._learn_of_itself(sender.node, news)
            else:
                self._learn(replica, news)
        if self._has_event:
            self.send()
        if was_unknown and self._run_of(sender.node) is not None:
            self._send_all(sender.node)  # It has only now begun to keep timelines.

    def _learn_of_itself(self, sender: int, news: Timeline) -> None:
        """Act on a peer's view of this node's own timeline.

        Of two processes on copies of this directory, the one that started first stays. The other
        may have voted and acknowledged in its name, so the one that stays must catch up before it
        votes.
        """
        self.refresh()
        own = {run.key for run in self.own}
        later = [run for run in news if run.key > self._run.key and run.key not in own]
        copies = [*timelines.revealed(self.own, news), *later]
        copies = [run for run in copies if run.recovery == self._run.recovery]
        if timelines.among(copies, self.own):
            self._on_stale_directory(sender)
            return
        self._learn(self._me, news)
        if copies:
            self._set_catching_up(True)
            self._engine.catch_up_before_voting()

    def _set_catching_up(self, value: bool) -> None:
        self._run = self._run._replace(is_catching_up=value)
        self.all[self._me] = tuple(
            [
                run._replace(is_catching_up=value) if run.key == self._run.key else run
                for run in self.own
            ]
        )
        self._store(self._me)

    def _learn(self, replica: ReplicaId, news: Timeline) -> None:
        before = self.all.get(replica)
        if before is None and not self._make_space(replica, news):
            return
        after = timelines.shortened(timelines.merged(before or (), news))
        if after != before:
            self.all[replica] = after
            changed = [run for run in after if run not in (before or ())]
            self._unsent[replica] = timelines.merged(self._unsent.get(replica, ()), changed)
            known = {(run.key, run.has_voted) for run in before or ()}
            self._has_event |= any((run.key, run.has_voted) not in known for run in changed)
            self._store(replica)

    def _make_space(self, replica: ReplicaId, news: Timeline) -> bool:
        """Make room for the timeline of `replica` by forgetting its node's former directory. Return
        False if `replica` is itself the former one, or cannot be stored."""
        if not news or replica.node == self._me.node or replica.node < 0:
            return False
        for other in [each for each in self.all if each.node == replica.node]:
            is_connected = self._peers.get(replica.node, (None,))[0] == replica
            if self.all[other][-1].key > news[-1].key and not is_connected:
                return False
            del self.all[other]
            self._unsent.pop(other, None)
        return len(self.all) < ENTRIES_MAX

    def _store(self, replica: ReplicaId) -> None:
        self._engine.wal.set_control_record(
            replica.node, timelines.encode({replica: self.all[replica]})
        )
