"""Guesses the leaders of Kafka partitions whose majority is on the other side of a network
partition (a cut).

Nothing crosses a cut, so a broker cannot know who leads on the other side. A client may reach both
sides, but it asks one broker, and connects only to leaders. So that broker names one of the
replicas over there. If the guess is wrong, the client gets NOT_LEADER_OR_FOLLOWER and asks again.
The guess changes every second: with the candidates 2 (the likeliest) and 3, it runs 2, 2, 3, 2, 2,
3.

A guess has no leader epoch, because clients ignore an epoch older than one they have seen, and the
leader would refuse their fetches with it.

A broker whose process is known to have exited is never guessed. Brokers do not act on guesses.
"""

from metadata.cluster.image import Partition
from metadata.cluster.leaders import Leader
from partitions.broker.api.discovery.services import DiscoveryServices
from partitions.broker.api.framework.leadership import NO_EPOCH

TURN_US = 1_000_000


class LeaderGuesses:
    """Guesses a partition's leader when the network cuts this broker off from most replicas.

    It uses a snapshot of which brokers are connected.
    """

    __slots__ = ("_services", "beyond", "turn")

    def __init__(self, services: DiscoveryServices) -> None:
        is_connected, has_ended = services.partitions.is_connected, services.partitions.has_ended
        self._services = services
        self.beyond = frozenset(
            [
                broker.replica
                for broker in services.image().brokers.values()
                if broker.has_listeners
                and not is_connected(broker.replica)
                and not has_ended(broker.replica)
            ]
        )
        """Brokers that are not connected to this one, but may run behind a network partition."""
        self.turn = services.reactor.now_us() // TURN_US if self.beyond else 0

    def candidates(self, partition: Partition) -> list[int]:
        """Return the unreachable brokers that may lead the partition, the likeliest first. The list
        is empty unless they are a majority of its replicas."""
        if not self.beyond:
            return []
        for voters in (partition.former, partition.replicas):
            nodes = [replica.node for replica in voters if replica in self.beyond]
            if 2 * len(nodes) > len(voters):
                last = self._services.partitions.leader(partition.group)
                return sorted(nodes, key=lambda node: last is None or node != last.node)
        return []

    def leader(self, partition: Partition, known: Leader | None) -> Leader | None:
        """Return the partition leader to report to clients: `known`, or a guess if most replicas
        are on the other side of a network partition.

        `known` is the last leader that this broker has heard of, if that one is live. Without a
        controller, this broker does not learn of elections on the other side, so an unreachable
        `known` is reported in rotation with the other unreachable replicas.
        """
        nodes = self.candidates(partition)
        if not nodes:
            return known
        has_controller = self._services.controller.node() is not None
        if known is not None and (known.node not in nodes or has_controller):
            return known
        guesses = [Leader(NO_EPOCH, node) for node in nodes]
        return [known or guesses[0], *guesses][self.turn % (len(nodes) + 1)]
