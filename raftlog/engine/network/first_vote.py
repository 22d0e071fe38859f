"""Delays the first vote of a process until it would have heard of a clone.

Two majorities protect against two leaders only if they share a *process*. A node and its clone can
each form a majority with a different peer, and one vote on a copied directory forks the cluster
(see `timelines`). So a process that has just started takes part in no election until one of these
holds:

- It has heard from all other members. A peer works with one process of a node at a time, so a
  clone has no peer then. A majority would not do: the remaining peers could end up on the clone's
  side of a fork.
- `WAIT_US` have passed since its first connection, and since the last sign of a clone. By then all
  running nodes have dialled each other, and `identities` has ended one of the two processes.

Until then the messages of elections are dropped. Raft allows that, and candidates repeat them.

A transfer of leadership is not delayed. It shows that a connected majority is at work already, and
its leader takes no writes while it waits, which would slow down rolling restarts.
"""

from typing import Final

from raftlog.core import members_of
from raftlog.engine.engine import Engine
from raftlog.engine.group import Group
from raftlog.messages import Message, VoteReply, VoteRequest
from raftlog.types import METADATA_GROUP

WAIT_US: Final = 1_250_000
"""The longest pause between two attempts to dial a peer, which is a second, plus time for the
handshake."""


class FirstVote:
    """Makes the engine drop the messages of elections until this process may cast its first
    vote."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._until_us: int | None = None
        """When the wait ends. It is None before the first connection."""
        engine.drops_message = self._drops

    def peer_connected(self) -> None:
        """Begin the wait, if this is the first connection of the process."""
        if self._until_us is None:
            self._until_us = self._engine.reactor.now_us() + WAIT_US

    def clone_reported(self) -> None:
        """Begin the wait again, because a peer has met another process of this node.

        That process may just have connected to a peer that the others have yet to dial. A wait that
        has ended stays so, or a clone could keep a running node from a failover.
        """
        now_us = self._engine.reactor.now_us()
        if self._until_us is not None and now_us < self._until_us:
            self._until_us = now_us + WAIT_US

    def _drops(self, group: Group, message: Message) -> bool:
        if self._has_waited():
            self._engine.drops_message = None
            return False
        return _leads_to_vote(message) and not self._has_heard_all(group)

    def _has_waited(self) -> bool:
        return self._until_us is not None and self._engine.reactor.now_us() >= self._until_us

    def _has_heard_all(self, group: Group) -> bool:
        """Return whether every other member has sent a frame, and so has accepted this process."""
        engine = self._engine
        # All brokers are members of the metadata group. Other applications may lack that group.
        configuration = engine.groups.get(METADATA_GROUP, group).node.configuration
        heard = {node for node, traffic in engine.links.traffic.items() if traffic.received_bytes}
        return {member.node for member in members_of(configuration)} <= heard | {engine.me.node}


def _leads_to_vote(message: Message) -> bool:
    """Return whether `message` could make its receiver vote, other than in a transfer of
    leadership."""
    if isinstance(message, VoteRequest):
        return not message.forced
    # A replica that wins a pre-vote votes for itself.
    return isinstance(message, VoteReply) and message.pre_vote
