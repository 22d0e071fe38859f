"""Applies the store's replicated list of members.

The first leader writes the initial members to the list. From then on, the leader reconfigures the
Raft group to match the list (`raftlog.engine.reconfiguration`), and every member takes the others'
addresses from it.
"""

from collections.abc import Callable
from operator import is_
from typing import Final

from metadata.store.bootstrap import Bootstrapped
from metadata.store.operations import FoundMembers
from metadata.store.state.machine import StoreMachine, encode_write
from metadata.store.state.members import ListedMember
from metadata.store.values import MemberStatus
from metadata.store.writes import Writes
from raftlog.core import members_of, voters_of
from raftlog.engine import MachineReplica
from raftlog.engine.reconfiguration import Reconfiguration
from raftlog.errors import GroupOffline
from raftlog.seams import Reactor
from raftlog.types import Configuration, ReplicaId

EMPTY: Final = Configuration(())


class StoreMembership:
    """Makes the connections, and on the leader the Raft configuration, follow the list."""

    def __init__(
        self,
        reactor: Reactor,
        replica: MachineReplica[None],
        machine: StoreMachine,
        writes: Writes,
        me: ReplicaId,
        initial_voters: tuple[ListedMember, ...],
        hears: Callable[[ReplicaId], bool],
        *,
        fixed: bool = False,
    ) -> None:
        """Set up the tracking of the store's members for the member `me`.

        `hears` returns whether a replica's process is connected to this one. With `fixed`, the
        store keeps no list of members, and its Raft group is configured from outside.
        """
        self._replica = replica
        self._machine = machine
        self._writes = writes
        self._me = me
        self._initial_voters = initial_voters
        self._hears = hears
        self._fixed = fixed
        self._random = reactor.random
        self._reconfiguration = Reconfiguration(
            reactor,
            lambda: replica.group,
            is_current=lambda: replica.state.confirmed,
            is_move=False,
        )
        self._seen: tuple[tuple[ListedMember, ...], Configuration, bool] = ((), EMPTY, False)
        self._voters: tuple[ReplicaId, ...] = ()
        """The voters after the last completed reconfiguration. One that is in progress may need
        them all to commit."""
        self._present: tuple[ListedMember, ...] = initial_voters
        """The listed members, and removed members that are still voters."""
        self.on_present: Callable[[tuple[ListedMember, ...], int], None] = lambda present, last: (
            None
        )
        """Called with the members to connect to, and the last node id that was assigned."""
        self.on_doubt: Callable[[], None] = lambda: None
        """Called when this member may have been removed (`in_doubt`), so that it can ask the
        others."""
        self.address_of: Callable[[int], str] = lambda node: ""
        """Returns a node's address, in a store that keeps no list of members."""
        replica.watch_leadership(lambda state: self._leadership())

    @property
    def listed(self) -> tuple[ListedMember, ...]:
        """Return all members of the store, as far as this member knows."""
        if self._fixed:
            members = sorted({self._me, *members_of(self._configuration())})
            return tuple([ListedMember(*each, self.address_of(each.node)) for each in members])
        return self._machine.members.listed or self._initial_voters

    def _leadership(self) -> None:
        state = self._replica.state
        if state.leader != self._me or not state.confirmed:
            self.on_doubt()
        elif self._machine.members.listed:
            self._reconfiguration.resume()
        elif not self._fixed:
            number = self._random.getrandbits(63)
            self._writes.propose(encode_write(0, number, 0, FoundMembers(self._initial_voters)))

    def applied(self) -> None:
        """After log entries were applied, check whether the replicated list of members or the Raft
        voters have changed. If so, update the connections and the wanted Raft configuration."""
        if not self._machine.members.listed:
            self._leadership()
            return
        node, listed = self._replica.group.node, self._machine.members.listed
        settled = not node.configuration.outgoing and node.configuration_index <= node.commit
        seen = (listed, node.configuration, settled)
        if all(map(is_, seen, self._seen, strict=False)):
            return
        self._seen = seen
        if settled:
            self._voters = node.configuration.voters
        # A removed member stays connected until the reconfiguration that takes its vote is
        # committed, because that commit may need its acknowledgement.
        voters = {voter.node for voter in voters_of(node.configuration)}
        voters -= {member.node for member in listed}
        leaving = [m for m in self._present if m.node in voters or not settled]
        nodes = {member.node for member in listed}
        present = listed + tuple([member for member in leaving if member.node not in nodes])
        if present != self._present:
            self._present = present
            self.on_present(present, self._machine.members.last)
        self._reconfiguration.want(
            [ReplicaId(member.node, member.directory) for member in listed if member.directory]
        )
        self.on_doubt()

    # --- requests

    def _configuration(self) -> Configuration:
        try:
            return self._replica.group.node.configuration
        except GroupOffline:
            return EMPTY

    def status(self) -> list[MemberStatus]:
        """Return the status of all members, including removed ones that are still voters."""
        voters = self._voters or self._configuration().voters
        leader = self._replica.state.leader
        return [
            MemberStatus(
                member.node,
                member.address,
                replica in voters,
                replica == leader,
                replica == self._me or self._hears(replica),
            )
            for member in (self.listed if self._fixed else self._present)
            for replica in [ReplicaId(member.node, member.directory)]
        ]

    def introduction(self, cluster_id: str) -> Bootstrapped:
        """Describe the store to a new member that wants to join it."""
        return Bootstrapped(cluster_id, self._initial_voters, self.listed)

    def needs(self, directory: bytes) -> bool:
        """Return whether the store still needs the data directory with this id: it belongs to a
        listed member, or to a removed member that has not left the Raft group yet."""
        members = members_of(self._configuration())
        directories = {member.directory for member in members}
        return directory in directories | {member.directory for member in self.listed}

    def in_doubt(self) -> bool:
        """Return whether this member may have been removed, so that it should ask the others."""
        return self._replica.state.leader is None or all(
            member.directory != self._me.directory for member in self.listed
        )
