"""Checks Raft's invariants during a simulation, each time that a replica does something.

The checker sees a replica at three moments: after every input to its Raft core (`observed`), before
each Ready (the core's output) is carried out (`decided`), and at the end of each iteration of the
event loop (`settled`). State that spans replicas and restarts is in `RunHistory` and `Promises`.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Protocol

from raftlog.core import decode_configuration
from raftlog.core.node import Node
from raftlog.messages import Message
from raftlog.ready import Ready
from raftlog.storage import LogReader
from raftlog.testing.invariants.directory import DirectoryModel, Image
from raftlog.testing.invariants.history import RunHistory, Violation
from raftlog.testing.invariants.promises import Promises
from raftlog.types import Configuration, Entry, EntryKind, ReplicaId, Role


class CheckedReplica(Protocol):
    """The interface through which the invariant checker inspects a replica, from one start of its
    node to the next crash."""

    id: ReplicaId
    incarnation: int
    directory: DirectoryModel
    seen: CheckedState
    applied: int
    """The index of the last entry that the state machine has applied."""

    @property
    def node(self) -> Node:
        """Return the replica's Raft core."""

    @property
    def log(self) -> LogReader:
        """The replica's log, as the engine writes it."""

    @property
    def digest(self) -> int:
        """A digest of the state machine's state."""

    @property
    def next_offset(self) -> int:
        """The log offset at which the replica's state machine expects the next applied entry to
        begin."""


class CheckedState:
    """What the checker last saw of a replica, kept to detect changes. A restart resets it."""

    __slots__ = (
        "check_configuration",
        "commit",
        "configuration",
        "matches",
        "role",
        "term",
    )

    def __init__(self) -> None:
        self.role = Role.FOLLOWER
        self.term = 0
        self.commit = 0
        self.matches: dict[ReplicaId, int] = {}
        self.configuration = Configuration(())
        """As of the replica's previous input, because the current one may already have changed
        it."""
        self.check_configuration = True
        """True if the log's membership entries may have changed since they were last compared with
        the core's configuration."""


class InvariantChecker:
    """Checks the invariants of one group, over all its replicas."""

    def __init__(self, probes: Counter[str], directories: Mapping[ReplicaId, DirectoryModel]):
        """Create the checker of one simulated Raft group. `probes` counts how often each rare code
        path was taken, and `directories` models what each replica's disk must hold."""
        self.history = RunHistory()
        self.promises = Promises(self.history)
        self.probes = probes
        self._directories = directories

    # ------------------------------------------------------------------------------- moments

    def started(self, subject: CheckedReplica) -> None:
        """Check the term and vote that a restarted replica has recovered, and forget what the
        checker saw of it before the restart."""
        self.promises.restarted(subject.id, subject.directory.visible.hard_state)
        subject.seen = seen = CheckedState()
        seen.commit = subject.directory.visible.meta.position.index
        seen.configuration = subject.node.configuration

    def observed(self, subject: CheckedReplica) -> None:
        """Check a replica's term, role, commit index and match indexes after its core has handled
        one input."""
        node, seen = subject.node, subject.seen
        term, role, commit = node.term, node.role, node.commit
        led_before = seen.role is Role.LEADER and term == seen.term
        if term != seen.term or role is not seen.role:
            self._changed(subject, term, role)
        if commit != seen.commit:
            if commit < seen.commit:
                raise Violation(
                    "commit is monotonic",
                    f"the commit index of n{subject.id.node} goes from {seen.commit} back to "
                    f"{commit}",
                )
            if commit > self.history.commit:
                self._commits(subject, commit, led_before or role is Role.LEADER)
            seen.commit = commit
        seen.configuration = node.configuration
        if role is Role.LEADER:
            self._matches(subject)

    def decided(self, subject: CheckedReplica, ready: Ready) -> None:
        """Check the truncation, entries and hard state of a Ready before the engine carries it
        out."""
        visible = subject.directory.visible
        if ready.truncate_from:
            subject.seen.check_configuration = True
            self._truncates(subject, ready, visible)
        if ready.entries:
            for entry in ready.entries:
                if entry.kind == EntryKind.CONFIG:
                    self._changes(subject, ready)
                    break
            before = ready.entries[0].index - 1
            install = ready.snapshot
            if install is not None and install.done and install.meta.position.index == before:
                previous: int | None = install.meta.position.term
            else:
                previous = visible.term_at(before)
            if previous is None:
                raise Violation(
                    "the log has no gap",
                    f"n{subject.id.node} writes entry {before + 1}, but its log lacks entry "
                    f"{before}",
                )
            self.history.written(subject.id.node, previous, ready.entries)
        if ready.hard_state is not None:
            self.promises.wrote(subject.id, visible.hard_state, ready.hard_state)

    def sent(self, subject: CheckedReplica, target: ReplicaId, message: Message) -> None:
        """Check that a message which is about to be sent is backed by the sender's durable data."""
        self.promises.sent(subject.id, subject.directory.durable, target, message)

    def learned(self, subject: CheckedReplica, commit: int, entries: Sequence[Entry]) -> None:
        """Check that the entries which a replica is about to apply are the committed ones, and end
        at its commit index."""
        if not entries or entries[-1].index != commit:
            raise Violation(
                "snapshot <= applied <= committed <= last",
                f"n{subject.id.node} reports commit index {commit}, but the entries that it is "
                f"about to apply end with {entries[-1:]}",
            )
        self.history.check_committed(subject.id.node, entries)

    def settled(self, subject: CheckedReplica) -> None:
        """Check that a replica's core, log and state machine agree once every Ready has been
        carried out."""
        node, applied, visible = subject.node, subject.applied, subject.directory.visible
        commit = node.commit
        snapshot, end = visible.meta.position.index, visible.last()
        last = end.index
        if not snapshot <= applied <= commit <= last or last != node.last_index:
            raise Violation(
                "snapshot <= applied <= committed <= last",
                f"n{subject.id.node} has snapshot index {snapshot}, applied index {applied}, "
                f"commit index {commit} and last index {last}; its Raft core has last index "
                f"{node.last_index}",
            )
        high_watermark, ends_at = node.commit_offset, self.history.committed[commit].end
        if high_watermark != ends_at:
            raise Violation(
                "the high watermark is the end of what is committed",
                f"n{subject.id.node} has high watermark {high_watermark}, but its last committed "
                f"entry, {commit}, ends at offset {ends_at}",
            )
        if subject.log.last() != end:
            raise Violation(
                "the log is what was written to it",
                f"the log of n{subject.id.node} ends at {subject.log.last()}, but the entries "
                f"written to it end at {end}",
            )
        if node.next_offset != end.offset:
            raise Violation(
                "offsets are dense",
                f"n{subject.id.node}: next offset {node.next_offset}, the log ends at {end.offset}",
            )
        if subject.seen.check_configuration:
            self._obeys_its_log(subject)

    def _obeys_its_log(self, subject: CheckedReplica) -> None:
        """Check that the core uses the newest configuration in its log, whether committed or
        not."""
        subject.seen.check_configuration = False
        visible = subject.directory.visible
        logged = visible.configurations()
        newest = logged[-1][1] if logged else visible.meta.configuration
        if subject.node.configuration != newest:
            raise Violation(
                "the newest configuration is in force",
                f"n{subject.id.node} obeys {_brief(subject.node.configuration)}, its log says"
                f" {_brief(newest)}",
            )

    def applied(self, subject: CheckedReplica) -> None:
        """Check a state machine against the other replicas' after it has applied entries or
        restored a snapshot."""
        self.history.applied(subject.id.node, subject.applied, subject.digest, subject.next_offset)

    # ------------------------------------------------------------------------------- details

    def _changed(self, subject: CheckedReplica, term: int, role: Role) -> None:
        seen = subject.seen
        if term < seen.term:
            raise Violation(
                "term is monotonic",
                f"the term of n{subject.id.node} goes from {seen.term} back to {term}",
            )
        if role is Role.LEADER:
            self.history.elected(term, subject.id, subject.incarnation)
            if seen.role is not Role.LEADER or term != seen.term:
                self._chosen(subject, term)
                self._complete(subject)
                self.probes["elections"] += 1
                if subject.node.configuration.outgoing:
                    self.probes["joint configuration taken over"] += 1
                if subject.directory.visible.last_index > self.history.commit:
                    self.probes["leader elected with uncommitted entries"] += 1
            seen.matches = {}
        elif seen.role is Role.LEADER:
            self.probes["leader stepped down"] += 1
            if term == seen.term and subject.id not in subject.node.configuration.voters:
                self.probes["leader left the group"] += 1
            if subject.node.commit < subject.node.last_index:
                self.probes["leader stepped down with entries in flight"] += 1
        seen.term, seen.role = term, role

    def _chosen(self, subject: CheckedReplica, term: int) -> None:
        """Check that a new leader has durable votes from a majority of the voters, and in a joint
        configuration also from a majority of the outgoing voters."""
        me = subject.id
        configuration = subject.seen.configuration
        own = subject.directory.durable.hard_state == (term, me)
        for voters in (configuration.voters, configuration.outgoing):
            given = [v for v in voters if (own if v == me else self.promises.has_vote(me, v, term))]
            if voters and len(given) <= len(voters) // 2:
                raise Violation(
                    "a leader has the votes of a quorum",
                    f"n{me.node} leads term {term} with the votes of {[v.node for v in given]}",
                )

    def _complete(self, subject: CheckedReplica) -> None:
        """Check leader completeness (Raft paper, 5.4): the new leader `subject` has all entries
        that were committed in lower terms.

        Only the last such entry is compared; log matching, checked when entries are written,
        extends this to all. Entries of later terms do not count, because votes may arrive late,
        when others are in a later term.
        """
        commit = self.history.commit_before(subject.node.term)
        visible = subject.directory.visible
        if commit <= visible.meta.position.index:
            return
        term = visible.term_at(commit)
        if term != self.history.committed[commit].term:
            raise Violation(
                "leader completeness",
                f"n{subject.id.node} leads term {subject.node.term} and has term {term} at"
                f" {commit}, committed was {self.history.committed[commit]}",
            )

    def _commits(self, subject: CheckedReplica, commit: int, led: bool) -> None:
        """Check the first replica that commits an index: it must lead, the entry must be of its
        term, and a quorum must have it on disk.

        `led` is also True if the replica led only until this input, which may have committed its
        own removal.
        """
        node, visible = subject.node, subject.directory.visible
        term = visible.term_at(commit)
        who = f"n{subject.id.node}"
        if not led:
            raise Violation(
                "only a leader commits",
                f"{who} commits entry {commit} although its role is {node.role!r}",
            )
        if term != node.term:
            raise Violation(
                "a leader counts only entries of its own term",
                f"{who} commits {commit}/{term} in term {node.term} (Raft paper, figure 8)",
            )
        configuration = subject.seen.configuration
        for voters in (configuration.voters, configuration.outgoing):
            holders = [v for v in voters if self._holds(v, commit, term)]
            if voters and len(holders) <= len(voters) // 2:
                raise Violation(
                    "a commit is durable on a quorum",
                    f"{who} commits {commit}/{term}, durable on {[h.node for h in holders]}",
                )
        if not self._holds(subject.id, commit, term):
            self.probes["commit before the leader's own sync"] += 1
        first = self.history.commit + 1
        if visible.term_at(first) != term:
            self.probes["older terms committed by a new leader"] += 1
        self.history.commits(node.term, visible.read(first, commit + 1))

    def _changes(self, subject: CheckedReplica, ready: Ready) -> None:
        """Check that the leader changes voters only through a joint configuration, and starts a
        membership change only after the previous one is committed."""
        node, visible = subject.node, subject.directory.visible
        known = [(visible.meta.position.index, visible.meta.configuration)]
        known += visible.configurations()
        for entry in ready.entries:
            if entry.kind != EntryKind.CONFIG:
                continue
            subject.seen.check_configuration = True
            before, old = known[-1]
            new = decode_configuration(entry.payload)
            known.append((entry.index, new))
            if node.role is not Role.LEADER:
                continue
            self.probes["joint configuration" if new.outgoing else "simple configuration"] += 1
            if set(new.voters) & set(old.learners):
                self.probes["learner became a voter"] += 1
            if before > node.commit or node.term_of(node.commit) != node.term:
                raise Violation(
                    "one uncommitted configuration at a time",
                    f"n{subject.id.node} appends one at {entry.index}, there is one at {before},"
                    f" committed is {node.commit}/{node.term_of(node.commit)} in term {node.term}",
                )
            # A joint configuration may only be followed by its own new voters alone. Any other may
            # be followed by a joint one if the voters change, and by a simple one if they do not.
            wanted = old.voters if set(old.voters) != set(new.voters) else ()
            ends = not new.outgoing and new.voters == old.voters
            if not ends if old.outgoing else new.outgoing != wanted:
                raise Violation(
                    "voters change jointly",
                    f"n{subject.id.node} changes the configuration from {_brief(old)} to "
                    f"{_brief(new)}, which is not a valid step of joint consensus",
                )

    def _holds(self, replica: ReplicaId, index: int, term: int) -> bool:
        durable = self._directories[replica].durable
        known = durable.term_at(index)
        return known == term or (known is None and index < durable.meta.position.index)

    def _matches(self, subject: CheckedReplica) -> None:
        """Check that each follower durably holds the leader's log up to its `match` index."""
        known, own = subject.seen.matches, subject.directory.visible
        for follower, progress in subject.node.progress.items():
            match = progress.match
            if match == known.get(follower, 0) or follower == subject.id:
                continue
            known[follower] = match
            theirs = self._directories[follower].durable
            said = self.promises.acknowledged(follower, subject.node.term)
            if match > said:
                raise Violation(
                    "match rests on acknowledgements of the leader's own term",
                    f"leader n{subject.id.node} has match index {match} for n{follower.node} in "
                    f"term {subject.node.term}, but in that term the follower acknowledged only "
                    f"index {said}",
                )
            if theirs.hard_state.term > subject.node.term:
                continue  # deposed without knowing it: its followers may have truncated their logs
            mine, other = own.term_at(match), theirs.term_at(match)
            lost = other is None and match > theirs.last_index
            if lost or (mine is not None and other is not None and mine != other):
                raise Violation(
                    "match never passes the matching prefix",
                    f"n{subject.id.node} believes n{follower.node} matches {match}/{mine},"
                    f" it has {other} there and ends at {theirs.last_index}",
                )

    def _truncates(self, subject: CheckedReplica, ready: Ready, visible: Image) -> None:
        seen, node = subject.seen, subject.node
        who, first = f"n{subject.id.node}", ready.truncate_from
        self.probes["truncation"] += 1
        if any(at >= first for at, _ in visible.configurations()):
            self.probes["configuration rolled back"] += 1
        if node.role is Role.LEADER and seen.role is Role.LEADER:
            raise Violation(
                "a leader only appends",
                f"{who} truncates its log at index {first} while it is the leader",
            )
        if first <= subject.applied:
            raise Violation(
                "committed entries never change",
                f"{who} truncates its log at index {first}, but has applied the entries up to "
                f"{subject.applied}",
            )
        if self.promises.acknowledged(subject.id, node.term) >= first:
            raise Violation(
                "a matching suffix is never cut",
                f"{who} truncates its log at index {first}, and so removes entries that it "
                f"acknowledged in the current term {node.term}",
            )
        replaced = visible.term_at(first)
        if ready.entries and ready.entries[0][:2] == (first, replaced):
            raise Violation(
                "a matching suffix is never cut",
                f"{who} removes entry {first} of term {replaced} from its log, and writes the "
                "same entry again",
            )


def _brief(configuration: Configuration) -> str:
    """Format the node numbers of the voters, outgoing voters and learners."""
    return str([[member.node for member in part] for part in configuration])
