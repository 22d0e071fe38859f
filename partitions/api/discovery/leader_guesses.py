"""Guesses the leaders of partitions whose majority is beyond a network cut.

Nothing crosses a cut, so a broker cannot know who leads on the other side. A client may reach both
sides, but it asks one broker, and only dials leaders. So it is told one of the replicas over there.
If that is wrong, the client gets NOT_LEADER_OR_FOLLOWER and asks again: the guesses take turns, the
likeliest one for twice as long. A guess has no leader epoch: clients ignore an older one than they
have seen, and the leader would refuse their fetches with it.

A guess is never a broker whose process is known to have ended. Brokers do not act on guesses.
"""

from __future__ import annotations

from metadata.cluster.image import Partition
from metadata.cluster.leaders import Leader
from partitions.api.discovery.services import DiscoveryServices
from partitions.api.framework.leadership import NO_EPOCH

TURN_US = 1_000_000


class LeaderGuesses:
    """The guesses at one moment."""

    __slots__ = ("_services", "beyond", "turn")

    def __init__(self, services: DiscoveryServices) -> None:
        is_connected, has_ended = services.partitions.is_connected, services.partitions.has_ended
        self._services = services
        self.beyond = frozenset(
            [
                broker.replica
                for broker in services.image().brokers.values()
                if not is_connected(broker.replica) and not has_ended(broker.replica)
            ]
        )
        """The brokers that may be running beyond a cut."""
        self.turn = services.reactor.now_us() // TURN_US if self.beyond else 0

    def candidates(self, partition: Partition) -> list[int]:
        """The nodes that may lead beyond a cut, the likeliest first; none without a majority."""
        if not self.beyond:
            return []
        for voters in (partition.former, partition.replicas):
            nodes = [replica.node for replica in voters if replica in self.beyond]
            if 2 * len(nodes) > len(voters):
                last = self._services.partitions.leader(partition.group)
                return sorted(nodes, key=lambda node: last is None or node != last.node)
        return []

    def leader(self, partition: Partition, known: Leader | None) -> Leader | None:
        """The leader to name. `known` is the last one that this broker has heard of, if that is
        live. Without a controller, it does not learn when that changes beyond the cut."""
        nodes = self.candidates(partition)
        if not nodes:
            return known
        has_controller = self._services.controller.node() is not None
        if known is not None and (known.node not in nodes or has_controller):
            return known
        guesses = [Leader(NO_EPOCH, node) for node in nodes]
        return [known or guesses[0], *guesses][self.turn % (len(nodes) + 1)]
