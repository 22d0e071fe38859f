"""The server-side assignors, which distribute the partitions of topics among a group's members.

- `uniform`: members get equal numbers of partitions, and keep their partitions as far as possible.
- `range`: every topic is cut into as many ranges as it has subscribers. With equal subscriptions, a
  member gets the same partitions of all topics of the same size.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from heapq import heapify, heappop, heappush
from types import MappingProxyType
from typing import Final, NamedTuple

from partitions.broker.coordinators.groups.assigned.members import (
    NOTHING,
    Assignment,
    TopicIdPartition,
)

PASSES_MAX: Final = 10
"""If topics have different subscribers, moving partitions of one topic can unbalance the others.
The uniform assignor then repeats its balancing, at most this many times."""


class Subscriber(NamedTuple):
    """What an assignor knows about one member of the group."""

    member_id: str
    instance_id: str | None
    topics: frozenset[bytes]
    """Ids of the subscribed topics that exist."""
    assigned: Assignment = NOTHING
    """The previous target assignment, which the uniform assignor tries to keep."""


type Assignments = dict[str, Assignment]
"""An assignor returns each member's partitions, by member id."""
type Assignor = Callable[[Sequence[Subscriber], Mapping[bytes, int]], Assignments]
"""An assignor takes the members and each topic's partition count (by topic id), and returns the
target assignment."""


def assign_range(members: Sequence[Subscriber], sizes: Mapping[bytes, int]) -> Assignments:
    """Give each subscriber of a topic one contiguous range of its partitions.

    Static members come first, in the order of their instance ids, so that their ranges change less
    often.
    """
    order = sorted(members, key=lambda m: (m.instance_id is None, m.instance_id or m.member_id))
    found: dict[str, list[TopicIdPartition]] = {member.member_id: [] for member in members}
    for topic, size in sizes.items():
        subscribers = [member.member_id for member in order if topic in member.topics]
        start = 0
        for number, member_id in enumerate(subscribers):
            end = start + size // len(subscribers) + (number < size % len(subscribers))
            found[member_id] += [(topic, partition) for partition in range(start, end)]
            start = end
    return {member_id: frozenset(partitions) for member_id, partitions in found.items()}


def assign_uniform(members: Sequence[Subscriber], sizes: Mapping[bytes, int]) -> Assignments:
    """Give the members equal numbers of partitions, and move as few partitions as possible.

    Topics with the same subscribers are distributed together, beginning with the topics that have
    the fewest subscribers.
    """
    shares: dict[str, set[TopicIdPartition]] = {}
    taken: set[TopicIdPartition] = set()
    for member in members:
        shares[member.member_id] = _kept(member, sizes) - taken
        taken |= shares[member.member_id]
    pools = [
        _Pool(subscribers, topics, shares)
        for subscribers, topics in sorted(by_subscribers(members).items(), key=_number_of_members)
    ]
    for pool in pools:
        partitions = [(topic, n) for topic in sorted(pool.topics) for n in range(sizes[topic])]
        pool.place([partition for partition in partitions if partition not in taken])
    for _ in range(PASSES_MAX):
        moved = [pool.balance() for pool in pools]
        if sum(moved) == 0 or len(pools) == 1:
            break
    return {member_id: frozenset(share) for member_id, share in shares.items()}


def _kept(member: Subscriber, sizes: Mapping[bytes, int]) -> set[TopicIdPartition]:
    return {(t, n) for t, n in member.assigned if t in member.topics and n < sizes[t]}


def by_subscribers(members: Iterable[Subscriber]) -> dict[tuple[str, ...], set[bytes]]:
    """Group the ids of topics by the sorted ids of the members that subscribe to them."""
    alike: dict[frozenset[bytes], list[str]] = defaultdict(list)
    for member in members:
        alike[member.topics].append(member.member_id)
    subscribers: dict[bytes, list[str]] = defaultdict(list)
    for topics, member_ids in alike.items():
        for topic in topics:
            subscribers[topic] += member_ids
    found: dict[tuple[str, ...], set[bytes]] = defaultdict(set)
    for topic, member_ids in subscribers.items():
        found[tuple(sorted(member_ids))].add(topic)
    return found


def _number_of_members(pool: tuple[tuple[str, ...], set[bytes]]) -> tuple[int, tuple[str, ...]]:
    return len(pool[0]), pool[0]


class _Pool:
    """Topics that all have the same subscribers.

    The uniform assignor distributes their partitions together, since any of them may go to any of
    those members.
    """

    def __init__(
        self,
        subscribers: tuple[str, ...],
        topics: set[bytes],
        shares: dict[str, set[TopicIdPartition]],
    ) -> None:
        """`shares` has each member's partitions so far, of all topics; all pools modify it."""
        self.topics = topics
        self._subscribers = subscribers
        self._shares = shares

    def place(self, partitions: Iterable[TopicIdPartition]) -> None:
        """Give each partition to the subscriber that has the fewest partitions at that moment."""
        heap = [(len(self._shares[member_id]), member_id) for member_id in self._subscribers]
        heapify(heap)
        for partition in partitions:
            size, member_id = heappop(heap)
            self._shares[member_id].add(partition)
            heappush(heap, (size + 1, member_id))

    def balance(self) -> bool:
        """Even out the number of partitions among members that subscribe to the same set of topics.
        Partitions of that set move from the members with the most partitions to those with the
        fewest, until their counts differ by at most one or none can be moved. Return whether any
        partition moved."""
        shares, moved = self._shares, False
        own = {
            member_id: sorted(
                [partition for partition in shares[member_id] if partition[0] in self.topics]
            )
            for member_id in self._subscribers
        }
        # The heaps are never updated in place. A new entry is pushed when a member's count changes,
        # and entries with an outdated count are skipped.
        least = [(len(shares[member_id]), member_id) for member_id in self._subscribers]
        most = [(-size, member_id) for size, member_id in least if own[member_id]]
        heapify(least)
        heapify(most)
        while most:
            size, giver = heappop(most)
            if -size != len(shares[giver]) or not own[giver]:
                continue
            while least[0][0] != len(shares[least[0][1]]):
                heappop(least)
            taker = least[0][1]
            if len(shares[giver]) - len(shares[taker]) <= 1:
                break
            partition = own[giver].pop()
            shares[giver].remove(partition)
            shares[taker].add(partition)
            own[taker].append(partition)
            moved = True
            for member_id in (giver, taker):
                heappush(least, (len(shares[member_id]), member_id))
                heappush(most, (-len(shares[member_id]), member_id))
        return moved


ASSIGNORS: Final[Mapping[str, Assignor]] = MappingProxyType(
    {"uniform": assign_uniform, "range": assign_range}
)
"""By their names in `group.consumer.assignors`."""
