"""Stores what this node knows of every node's timeline (the list of processes that have run on a
data directory), keeps it up to date, and sends it to the peers.

A disk snapshot that contains a vote or an entry must also contain what the node knew of the
timelines when it wrote that. So they are stored in the write-ahead log itself, as one control
record (a key and a value) per node, and refreshed before each group commit of an election.

Under load only the numbers of the peers' latest group commits change. These have one small control
record of their own, which is refreshed before each change of the metadata, and otherwise once in a
heartbeat interval. Only at startup is a group commit written just for control records.
"""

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
"""At this interval a node sends its peers what it has newly learned about the processes that have
run on each data directory. Elections and new connections send that at once."""
_NO_RECORD: Final = b""
_HEARD_KEY: Final = 1 << 32
"""The key of the control record that has each peer's latest group commit. It is above all node ids,
which are the other keys."""
_HEARD: Final = Struct(">iqQ")
"""A peer's stored progress: its node id, its incarnation, and the last group commit that it has
reported as durable."""


def forget_timelines(wal: Wal, me: ReplicaId) -> None:
    """Delete this node's records of the processes that have run on other nodes' data directories,
    so that those directories are no longer refused as outdated copies. This takes effect with the
    next group commit."""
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
        """Load the stored lists of the processes that have run on each data directory, and add this
        process to its own directory's list.

        `on_stale_directory(node)` is called if the connected peer `node` proves that this process
        has started on an outdated copy of its directory.
        """
        self._engine, self._me, self._on_stale_directory = engine, engine.me, on_stale_directory
        self.all: dict[ReplicaId, Timeline] = {}
        self._load(engine.wal.control_records)
        self._unconfirmed: dict[int, tuple[int, dict[ReplicaId, Timeline]]] = {}
        """For each peer that has sent only its handshake: the bytes received from its node before,
        and what is known of it without that handshake."""
        first = engine.wal.first_round
        run = TimelineRun(max(0, engine.reactor.wall_ms()), incarnation, recovery, first, first)
        self.all[self._me] = timelines.continued(self.all.get(self._me, ()), run)
        self._peers: dict[int, tuple[ReplicaId, int]] = {}
        """Each peer's replica id and incarnation, by node id."""
        self._unsent: dict[ReplicaId, Timeline] = {}
        self._has_event = False
        """True if the peers have not been told yet that some process has started or cast its first
        vote. Such news is forwarded at once."""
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
        """Return the list of processes that have run on this node's own data directory."""
        return self.all[self._me]

    def for_hello(self, size_max: int, first: int | None) -> dict[ReplicaId, Timeline]:
        """Return the timelines (lists of the processes that have run on a data directory) to put
        into a handshake message, within `size_max` bytes.

        They are this node's whole list, and the latest process of as many other nodes as fit,
        beginning with the node `first`, which receives the message.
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

    def accepted(self, replica: ReplicaId, incarnation: int, timeline: Timeline) -> None:
        """Record the `timeline` of a peer that has just connected (the processes that have run on
        its data directory), and send the peer all timelines that this node knows.

        `timeline` is empty while the peer keeps none.
        """
        self._peers[replica.node] = replica, incarnation
        self._learn(replica, timeline, is_connecting=True)
        self.send()
        self._send_all(replica.node)

    def await_frame(self, node: int) -> None:
        """Treat the handshake of `node` as provisional until a frame follows. Call this first.

        The peer may be about to give way to its clone. Whoever remembered its process, or had been
        told of it, would then refuse the one that stays.
        """
        self._confirm()
        known = {replica: runs for replica, runs in self.all.items() if replica.node == node}
        self._unconfirmed.setdefault(node, (self._engine.links.traffic[node].received_bytes, known))

    def closed(self, node: int) -> None:
        """Forget the handshake of the disconnected peer `node`, if no frame has followed it."""
        self._confirm()
        if node in self._unconfirmed:
            _, known = self._unconfirmed.pop(node)
            self._peers.pop(node, None)
            self.all = {k: runs for k, runs in self.all.items() if k.node != node} | known
            self._unsent = {k: runs for k, runs in self._unsent.items() if k.node != node} | known
            self._engine.wal.set_control_record(node, timelines.encode(known))

    def _confirm(self) -> None:
        for node, (received_bytes, _) in list(self._unconfirmed.items()):
            if self._engine.links.traffic[node].received_bytes > received_bytes:
                del self._unconfirmed[node]
                self._unsent |= {k: runs for k, runs in self.all.items() if k.node == node}
                self._has_event = True

    def _encode_confirmed(self, news: Mapping[ReplicaId, Timeline]) -> bytes:
        confirmed = {k: runs for k, runs in news.items() if k.node not in self._unconfirmed}
        for _, known in self._unconfirmed.values():
            confirmed |= known
        return timelines.encode(confirmed)

    def _before_group_commit(self, is_election: bool) -> None:
        """Run just before the write-ahead log writes a group commit (one batch of writes), and add
        to it the number of each peer's latest known group commit. These numbers help to detect a
        peer whose disk was rolled back.

        With `is_election`, refresh the full timelines (the lists of processes that have run on each
        data directory, and whether they voted) instead. Send the changes to the peers now, so that
        they arrive before this node's vote or vote requests.
        """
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
        """Record the latest durable group commit of this process and of each peer's process, and
        whether this process has voted."""
        engine = self._engine
        for node, (replica, _) in self._peers.items():
            heard, run = engine.links.heard_rounds.get(node, 0), self._run_of(node)
            if run is not None and heard > run.last_round:
                self._learn(replica, (run._replace(last_round=heard),))
        own = self._run._replace(last_round=engine.wal.durable_round, has_voted=engine.has_voted)
        self._learn(self._me, (own,))

    def send(self) -> None:
        """Send all peers what this node has newly learned about the processes on any data
        directory, so that they also learn about nodes that they have no connection to."""
        self._confirm()
        if self._unsent:
            body, self._unsent, self._has_event = self._encode_confirmed(self._unsent), {}, False
            for node in self._peers:
                self._engine.links.send_frame(node, frames.TIMELINES, [body])

    def _send_all(self, node: int) -> None:
        self._engine.links.send_frame(node, frames.TIMELINES, [self._encode_confirmed(self.all)])

    def _run_of(self, node: int) -> TimelineRun | None:
        replica, incarnation = self._peers.get(node, (self._me, None))
        runs = reversed(self.all.get(replica, ()))
        return next((run for run in runs if run.incarnation == incarnation), None)

    def tick(self) -> None:
        """Do the periodic work: every `SEND_US`, send the peers any news about the processes on
        each data directory.

        If this node had stopped voting because a copy of it ran at the same time, and all its
        groups have caught up now, also store that, so that it may vote at once after a restart.
        """
        if (now_us := self._engine.reactor.now_us()) - self._sent_us >= SEND_US:
            self._sent_us = now_us
            self.refresh()
            self.send()
        if self._run.is_catching_up and self._engine.has_caught_up():
            self._set_catching_up(False)

    def _receive(self, sender: ReplicaId, body: bytes) -> None:
        """Handle a frame in which a peer lists the processes that it knows to have run on each data
        directory, and merge those lists into this node's. That always succeeds, because the
        handshake has refused any peer whose lists show a split of the cluster by copied disks."""
        self._confirm()
        was_unknown = self._run_of(sender.node) is None
        for replica, news in timelines.decode(body).items():
            if replica == self._me:
                self._learn_of_itself(sender.node, news)
            else:
                self._learn(replica, news)
            if news and replica.node in self._unconfirmed and replica in self.all:
                received_bytes, known = self._unconfirmed[replica.node]
                runs = timelines.shortened(timelines.merged(known.get(replica, ()), news))
                self._unconfirmed[replica.node] = received_bytes, {replica: runs}
        if self._has_event:
            self.send()
        if was_unknown and self._run_of(sender.node) is not None:
            self._send_all(sender.node)  # It has only now begun to keep timelines.

    def _learn_of_itself(self, sender: int, news: Timeline) -> None:
        """Handle `news`, the processes that a peer knows to have run on this node's own data
        directory or on copies of it.

        Of two processes on copies of this directory, the one that started first stays, and the
        other exits. The other may have voted and acknowledged entries under the same replica id, so
        the one that stays must catch up with its leaders before it votes.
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

    def _learn(self, replica: ReplicaId, news: Timeline, is_connecting: bool = False) -> None:
        before = self.all.get(replica)
        if before is None and not self._make_space(replica, news, is_connecting):
            return
        after = timelines.shortened(timelines.merged(before or (), news))
        if after != before:
            self.all[replica] = after
            changed = [run for run in after if run not in (before or ())]
            self._unsent[replica] = timelines.merged(self._unsent.get(replica, ()), changed)
            known = {(run.key, run.has_voted) for run in before or ()}
            self._has_event |= any((run.key, run.has_voted) not in known for run in changed)
            self._store(replica)

    def _make_space(self, replica: ReplicaId, news: Timeline, is_connecting: bool) -> bool:
        """Prepare to record which processes have run on the data directory of `replica`, by
        forgetting any other directory of the same node: only one per node is kept.

        That is the connected directory, or else the newer one. Two directories must never replace
        each other in turn, because every replacement is sent to all peers.

        Return False if `replica` is not to be recorded, also if too many nodes are recorded.
        """
        if not news or replica.node == self._me.node or replica.node < 0:
            return False
        is_up = self._engine.reachability.is_up
        is_connected = is_connecting or is_up(replica)
        for other in [each for each in self.all if each.node == replica.node]:
            if not is_connected and (is_up(other) or self.all[other][-1].key > news[-1].key):
                return False
            del self.all[other]
            self._unsent.pop(other, None)
        return len(self.all) < ENTRIES_MAX

    def _store(self, replica: ReplicaId) -> None:
        self._engine.wal.set_control_record(
            replica.node, timelines.encode({replica: self.all[replica]})
        )
