"""Keeps out a process that is not what its identity says: an old copy, or the second of two.

A directory id stands for all that its directory has voted for and acknowledged. A copy of the
directory has the same id, and lacks what came later. The rounds of the write-ahead log show that,
because their numbers only rise, also across crashes:

- A node sends the number of its last durable round ahead of its acknowledgements and votes
  (`Links.flush`). Every peer remembers it, whichever groups it leads then or later.
- A hello has the round at which its process found the directory. If a peer has heard a later one
  from another process, the directory is an old copy. The peer refuses it before any frame, and the
  copy marks itself and ends.

A node saves these numbers every second, and when it stops (`raftlog.disk.peer_rounds`).

Of two processes with one node id, the connected one stays while it answers. Both are told.

Copies of several nodes that have run together take the originals for old copies. So a node checks
its accuser first, and does not believe a process that it refuses. Then neither side marks itself.

Only authenticated hellos may be checked here, because one can end the process.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from enum import Enum
from functools import partial
from typing import Final

from raftlog.disk.old_copy import mark_old_copy
from raftlog.disk.peer_rounds import PeerRound, read_rounds, write_rounds
from raftlog.engine.engine import Engine
from raftlog.engine.network import frames
from raftlog.engine.network.handshake import Hello, Process
from raftlog.errors import DiskFailed, PeerFault
from raftlog.logs import get_logger
from raftlog.seams import FileSystem
from raftlog.types import ReplicaId

log = get_logger()

TWIN_SHOWN_US: Final = 60_000_000
"""A second process is reported for this long after its last attempt to connect."""
LAST_HELLO_US: Final = 100_000
"""An old copy stops its engine at once, and ends this much later: the peer needs its hello."""
SAVE_US: Final = 1_000_000
_ADDRESS_BYTES_MAX: Final = 300
_ALL_RESTORED: Final = (
    "But keep it if nothing better is left, as when all nodes were restored from snapshots. To "
    "accept the loss of what came later, stop all nodes, and delete the files `old-copy` and "
    "`peer-rounds` in all their directories"
)


class Refusal(Enum):
    """Why a process of a node is kept out."""

    OLD_COPY = "old_copy"
    TWIN = "twin"
    ACCUSER = "accuser"
    """It is a twin or an old copy, and takes this node for an old copy."""


def is_old_copy(hello: Hello, known: Process | None) -> bool:
    """Has the process of `hello` found less in its directory than `known` had made durable?"""
    return (
        known is not None
        and hello.first_round is not None
        and known.directory == hello.replica.directory
        and known.incarnation != hello.incarnation
        and known.round > hello.first_round
    )


def is_twin(hello: Hello, known: Process | None) -> bool:
    """Is `known` another process than that of `hello`, and still there?"""
    return (
        known is not None
        and known.answers
        and (known.directory, known.incarnation) != (hello.replica.directory, hello.incarnation)
    )


class Identities:
    """What a node knows about the last process of each peer. Its mesh asks at each handshake."""

    def __init__(self, is_connected: Callable[[int], bool]) -> None:
        self._is_connected = is_connected
        self._accepted: dict[int, Hello] = {}
        self._saved: dict[int, PeerRound] = {}
        """By node, what this process or an earlier one has written to the disk."""
        self._remembers = False
        self._engine: Engine | None = None
        self._first_round: int | None = None
        self._given_up = ""
        self._old_copies: set[int] = set()
        self._twins: dict[int, tuple[int, int]] = {}
        """By node: the incarnation of its second process, and the time of its last attempt."""
        self._accusers: dict[int, tuple[int, int]] = {}
        """The same for a refused process that has called this one an old copy."""

    def attach(
        self, engine: Engine, fs: FileSystem, *, cure: str, end: Callable[[str], None]
    ) -> None:
        """Call it before the first connection. If this directory turns out to be an old copy, `end`
        gets the reason, which closes with the sentence `cure`."""
        self._engine, self._fs, self._cure, self._end = engine, fs, cure, end
        self._first_round = engine.wal.first_round
        engine.links.on_twin = _log_twin

    def remember(self) -> None:
        """Keep the peers' rounds across restarts; call it after `attach`. Nodes that never sync
        must not: after a power loss, each would take the others for old copies."""
        self._saved, self._remembers = read_rounds(self._fs), True
        self._save_later()

    def close(self) -> None:
        """Save what the peers have reported last. It blocks, so call it after the loop."""
        if self._remembers and (rounds := self._rounds()) != self._saved:
            self._write(rounds)

    def _rounds(self) -> dict[int, PeerRound]:
        return self._saved | {
            node: PeerRound(known.directory, known.incarnation, known.round)
            for node in self._accepted
            if (known := self._known(node)) is not None
        }

    def _write(self, rounds: dict[int, PeerRound]) -> None:
        with suppress(OSError):  # It is tried again, and no promise rests on it.
            write_rounds(self._fs, rounds)
            self._saved = rounds

    def _save(self) -> None:
        assert self._engine is not None
        if (rounds := self._rounds()) == self._saved:
            self._save_later()
        else:
            write = partial(self._write, rounds)
            self._engine.reactor.offload(write, self._save_later, background=True)

    def _save_later(self, error: BaseException | None = None) -> None:
        if error is not None:
            raise error
        assert self._engine is not None
        self._engine.reactor.call_at(self._engine.reactor.now_us() + SAVE_US, self._save)

    def complete(self, hello: Hello, node: int | None) -> Hello:
        """This node's hello, with what it knows about `node`."""
        return hello._replace(first_round=self._first_round, knows=self._known(node))

    def check(self, mine: Hello, theirs: Hello, address: str) -> None:
        """Raise PeerFault unless both processes may speak for their nodes."""
        if self._given_up:
            raise PeerFault(self._given_up)
        self._check_peer(theirs, address, accuses=is_old_copy(mine, theirs.knows))
        self._check_own(mine, theirs)

    def _check_peer(self, theirs: Hello, address: str, *, accuses: bool) -> None:
        node = theirs.replica.node
        known = self._known(node)
        if known and node in self._accepted and known.directory != theirs.replica.directory:
            known = known._replace(answers=self._is_connected(node))  # no restart looks like this
        is_second, is_old = is_twin(theirs, known), is_old_copy(theirs, known)
        if is_second:
            self._tell_first(theirs, address)
        # A twin does not become credible when the first process stops.
        was_refused = node in self._accusers and self._accusers[node][0] == theirs.incarnation
        if accuses and (is_second or is_old or was_refused):
            assert self._engine is not None
            self._accusers[node] = theirs.incarnation, self._engine.reactor.now_us()
            raise PeerFault(
                f"a process of node {node} takes this directory for an old copy, but is not the "
                f"node {node} that is known here: a copy of the cluster has run beside the "
                "original. Stop the copy, and keep the directories of the original"
            )
        if is_second:
            raise PeerFault(
                f"node {node} is connected and answers, and now another process comes as node "
                f"{node}, with {_which_directory(theirs, known)}: two brokers have the same "
                "node.id. The first one stays"
            )
        if is_old:
            self._old_copies.add(node)
            raise PeerFault(
                f"node {node} comes with an old copy of its directory, which lacks what it has "
                "acknowledged or voted for since. It counts as a lost disk"
            )

    def accepted(self, theirs: Hello) -> None:
        """A lane to this process is up. Call it before any frame of that lane is handled."""
        node = theirs.replica.node
        before, self._accepted[node] = self._accepted.get(node), theirs
        self._old_copies.discard(node)
        if node in self._twins and self._twins[node][0] == theirs.incarnation:
            del self._twins[node]  # It was a restart, before the end of the first one was noticed.
        if self._engine is not None:
            links = self._engine.links
            if before is None or before.replica != theirs.replica:
                links.heard_rounds.pop(node, None)
            links.tell_rounds(node, wanted=theirs.first_round is not None)

    def refusals(self) -> list[tuple[int, Refusal]]:
        """The nodes of which a process is kept out."""
        found = [(node, Refusal.OLD_COPY) for node in sorted(self._old_copies)]
        if self._engine is not None:
            since_us = self._engine.reactor.now_us() - TWIN_SHOWN_US
            for refusal, last in (Refusal.TWIN, self._twins), (Refusal.ACCUSER, self._accusers):
                found += [(node, refusal) for node in sorted(last) if last[node][1] > since_us]
        return found

    def _known(self, node: int | None) -> Process | None:
        if node is None:
            return None
        hello, saved = self._accepted.get(node), self._saved.get(node)
        if hello is None:
            return None if saved is None else Process(*saved, answers=False)
        heard, answers = 0, False
        if self._engine is not None:
            heard = self._engine.links.heard_rounds.get(node, 0)
            answers = self._engine.reachability.answers(hello.replica)
        if saved is not None and saved.directory == hello.replica.directory:
            heard = heard or saved.round
        return Process(hello.replica.directory, hello.incarnation, heard, answers)

    def _check_own(self, mine: Hello, theirs: Hello) -> None:
        node, known = theirs.replica.node, theirs.knows
        twin = (
            f"node {node} is connected to another process with node.id {mine.replica.node}, which "
            "was there first and stays: two brokers have the same node.id"
        )
        if is_old_copy(mine, known):
            reason = (
                f"this directory is an old copy: node {node} has seen it in a later state, so it "
                "lacks what it has acknowledged or voted for since. It counts as a lost disk. "
                f"{self._cure}. {_ALL_RESTORED}"
            )
            if is_twin(mine, known):
                reason = (
                    f"{twin}. This directory was copied from that one, and must never be used. A "
                    "further node needs an id of its own, and an empty directory"
                )
            self._give_up(reason)
            raise PeerFault(reason)
        if is_twin(mine, known):
            raise PeerFault(f"{twin}. Stop this one")

    def _give_up(self, reason: str) -> None:
        assert self._engine is not None
        self._engine.stop()
        self._given_up = reason
        try:
            mark_old_copy(self._fs, reason)
        except (OSError, DiskFailed) as error:
            log.error("cannot mark the directory as an old copy", error=str(error))
        reactor = self._engine.reactor
        reactor.call_at(reactor.now_us() + LAST_HELLO_US, lambda: self._end(reason))

    def _tell_first(self, second: Hello, address: str) -> None:
        if self._engine is None:
            return
        node, links = second.replica.node, self._engine.links
        told, _ = self._twins.get(node, (None, 0))
        self._twins[node] = second.incarnation, self._engine.reactor.now_us()
        if told != second.incarnation and self._accepted[node].first_round is not None:
            links.send_frame(node, frames.TWIN, [address.encode()[:_ADDRESS_BYTES_MAX]])


def _which_directory(hello: Hello, known: Process | None) -> str:
    if known is not None and known.directory == hello.replica.directory:
        return "a directory that was copied from it"
    return f"directory {hello.replica.directory.hex()}"


def _log_twin(sender: ReplicaId, address: bytes) -> None:
    log.warning(
        "another process has this node.id",
        refused_by=sender.node,
        comes_from=address[:_ADDRESS_BYTES_MAX].decode(errors="replace"),
        action="This one stays while it answers. Stop the other one: was this machine cloned?",
    )
