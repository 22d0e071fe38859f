"""Formats Raft messages, other frames between nodes, and Readies (the Raft core's output) as
readable lines, for the report on a failed simulation."""

from collections.abc import Callable

from raftlog.codec import decode
from raftlog.engine.network import frames
from raftlog.engine.network.heartbeats import decode_heartbeat, decode_offline, decode_reply
from raftlog.messages import (
    AppendReply,
    AppendRequest,
    CommitNotice,
    Heartbeat,
    HeartbeatReply,
    Message,
    SnapshotChunk,
    SnapshotReply,
    VoteReply,
    VoteRequest,
)
from raftlog.ready import Ready
from raftlog.testing.simulation.machine import OPERATION
from raftlog.types import Configuration, Entry, EntryKind, ReplicaId

Naming = Callable[[ReplicaId], str]
"""A function of this type returns the name under which a replica is printed, such as "n1"."""


def by_node(replica: ReplicaId) -> str:
    """The name of a replica in the simulation's traces and in the checker's messages."""
    return f"n{replica.node}"


def of_entry(item: Entry) -> str:
    """Format a Raft entry as `index/term` and its content. A simulated client's write is shown by
    its operation number."""
    return f"{item.index}/{item.term} {_content(item)}"


def _content(item: Entry) -> str:
    if item.kind != EntryKind.DATA:
        return EntryKind(item.kind).name.lower()
    if item.payload[:1] == b"\0":
        return f"op{OPERATION.unpack_from(item.payload)[0]}"
    return item.payload.decode()


def of_members(configuration: Configuration, name: Naming) -> str:
    """Format a configuration: its voters, outgoing voters and learners."""
    shown = [" ".join(name(item) for item in part) or "-" for part in configuration]
    return f"voters {shown[0]} outgoing {shown[1]} learners {shown[2]}"


def of_message(message: Message) -> str:
    """Format a Raft message as one readable line."""
    if isinstance(message, VoteRequest):
        what = "pre-vote" if message.pre_vote else "vote"
        forced = " forced" if message.forced else ""
        return f"{what} {message.term}?{forced} last={message.last_index}/{message.last_term}"
    if isinstance(message, VoteReply):
        what = "pre-vote" if message.pre_vote else "vote"
        return f"{what} {'granted' if message.granted else 'refused'} term={message.term}"
    if isinstance(message, AppendRequest):
        items = ", ".join(of_entry(item) for item in message.entries)
        return (
            f"append term={message.term} after={message.prev_index}/{message.prev_term} "
            f"commit={message.commit} [{items}]"
        )
    return _of_other(message)


def of_frame(frame: memoryview) -> str:
    """Format a frame that one node sends to another as one line. A Raft message gets the suffix
    `group=N` unless it belongs to Raft group 1."""
    kind = frames.kind(frame)
    if kind == frames.RAFT:
        group, message = decode(frame)
        return of_message(message) + (f" group={group}" if group != 1 else "")
    body = frames.body(frame)
    if kind == frames.HEARTBEAT:
        beat = decode_heartbeat(body)
        added = "".join(f" +{group}/{term}" for group, term in beat.added)
        removed = "".join(f" -{group}" for group in beat.removed)
        fresh = " fresh" if beat.fresh else ""
        commits = "".join(f" {group}/{term}:{commit}" for group, term, commit in beat.commits)
        return f"beat {beat.sequence} covers={beat.count}{fresh}{added}{removed}{commits}"
    if kind == frames.HEARTBEAT_REPLY:
        sequence, agrees, refused = decode_reply(body)
        return f"beat heard {sequence} agrees={agrees} refused={refused}"
    return f"offline groups {decode_offline(body)[1]}"


def kind_of(text: str) -> str:
    """Return the kind of a message that was formatted as `text`, such as "append": its leading
    words up to the first that is not alphabetic, plus its `group=N` suffix, if any."""
    kind: list[str] = []
    words = text.split(" ")
    for word in words:
        if not word.replace("-", "").isalpha():
            break
        kind.append(word)
    if words[-1].startswith("group="):
        kind.append(words[-1])
    return " ".join(kind)


def _of_other(message: Message) -> str:
    if isinstance(message, AppendReply):
        if message.accepted:
            return f"ack term={message.term} index={message.index}"
        return (
            f"reject term={message.term} index={message.index} "
            f"hint={message.hint_index}/{message.hint_term}"
        )
    if isinstance(message, Heartbeat):
        return f"heartbeat term={message.term} commit={message.commit} round={message.context}"
    if isinstance(message, CommitNotice):
        return f"commit term={message.term} index={message.commit}"
    if isinstance(message, HeartbeatReply):
        return f"heard term={message.term} commit={message.commit} round={message.context}"
    if isinstance(message, SnapshotChunk):
        end = message.cursor + len(message.data)
        done = " done" if message.done else ""
        position = message.meta.position
        return f"chunk {position.index}/{position.term} bytes={message.cursor}..{end}{done}"
    if isinstance(message, SnapshotReply):
        return f"chunk reply {message.index} next={message.cursor} installed={message.installed}"
    return f"timeout now term={message.term}"


def of_ready(ready: Ready, commit: int, name: Naming = by_node) -> list[str]:
    """Format a Ready (the Raft core's output) as readable lines. Its messages are left out, because
    they are printed when they are delivered."""
    lines = []
    if ready.soft_state is not None:
        soft = ready.soft_state
        leader = "-" if soft.leader is None else name(soft.leader)
        confirmed = " confirmed" if soft.confirmed else ""
        lines.append(f"{soft.role.name.lower()} term={soft.term} leader={leader}{confirmed}")
    if ready.hard_state is not None:
        vote = "-" if ready.hard_state.vote is None else name(ready.hard_state.vote)
        lines.append(f"writes term={ready.hard_state.term} vote={vote}")
    if ready.snapshot is not None:
        done = ", replaces its log" if ready.snapshot.done else ""
        lines.append(f"stores {len(ready.snapshot.data)} bytes of a snapshot{done}")
    if ready.truncate_from:
        lines.append(f"cuts its log from {ready.truncate_from}")
    if ready.entries:
        lines.append(f"writes [{', '.join(of_entry(item) for item in ready.entries)}]")
    if ready.commit != commit:
        lines.append(f"commits up to {ready.commit}")
    for request in ready.snapshot_wanted:
        lines.append(f"needs snapshot for {name(request.follower)} from byte {request.cursor}")
    for read in ready.reads:
        lines.append(f"read {read.context} at {read.index}")
    return lines
