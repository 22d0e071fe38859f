"""Placement of new partitions' replicas on brokers.

Several brokers may run on one machine (`quorate broker start --workers`). Two replicas of a
partition are only on the same machine if there are more replicas than machines.

Brokers form a ring in which neighbours are in different racks, and on different machines within a
rack. Replicas are dealt like cards:
partition p (counted over all partitions ever created) gets the next `replication_factor`
brokers of the ring after partition p-1's, so any run of partitions puts equally many replicas
on each broker, give or take one. With N brokers and g = gcd(N, replication_factor) the deal
repeats after N / g partitions; each repetition moves the preferred leader one place on within
the replicas, so that any N partitions in a row have N different preferred leaders.

The replica sets are few (at most N), which makes it unlikely that brokers that fail together
hold all replicas of any partition (Cidon et al., Copysets, 2013).

When racks or machines have different numbers of brokers, dealing cannot both spread and be even:
then the preferred leaders are dealt, and each follower goes to the least loaded broker among those
whose machine, and then whose rack, has the fewest replicas of the partition.

Brokers that are down only get the replicas that the live ones cannot take. These come last, so a
live broker is the preferred leader.
"""

from collections import Counter
from collections.abc import Sequence
from math import gcd
from typing import NamedTuple

from metadata.cluster.errors import ErrorCode, MetadataError
from raftlog.types import ReplicaId


class PlacementCandidate(NamedTuple):
    """A broker that replicas may be placed on."""

    replica: ReplicaId
    machine: str
    """The host in the broker's peer address: all brokers of a machine have the same."""
    rack: str | None
    """If the rack is None, the broker's machine counts as a rack of its own."""


Replicas = tuple[ReplicaId, ...]


class _RingMember(NamedTuple):
    """A broker with its machine and rack, as an element of the circular order in which replicas are
    assigned round-robin."""

    replica: ReplicaId
    machine: str
    rack: str


_Ring = list[_RingMember]


def place(
    candidates: Sequence[PlacementCandidate], partitions: int, replication_factor: int, start: int
) -> list[Replicas]:
    """Replicas of `partitions` new partitions, preferred leader first.

    `start` is the number of partitions placed before. Each partition's replicas are on
    different nodes and in as many racks as there can be. Raises INVALID_REPLICATION_FACTOR
    when there are fewer candidates than replicas.
    """
    if not 1 <= replication_factor <= len(candidates):
        raise MetadataError(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"replication factor {replication_factor} cannot be met with {len(candidates)} brokers",
        )
    ring, even = _ring(candidates)
    numbers = range(start, start + partitions)
    if even:
        return [_dealt(ring, number, replication_factor) for number in numbers]
    load = {each.replica: 0 for each in ring}
    return [_chosen(ring, number, replication_factor, load) for number in numbers]


def extend(
    layout: Sequence[Replicas],
    live: Sequence[PlacementCandidate],
    down: Sequence[PlacementCandidate],
    count: int,
    start: int,
) -> list[Replicas]:
    """Complete new partitions for which there are too few live brokers: add `count` replicas on
    brokers that are `down` to each replica list in `layout`.

    The added replicas are spread evenly over those brokers, and go to other machines and racks than
    the existing ones if possible.
    """
    members = {member.replica: member for member in _ring([*live, *down])[0]}
    ring = _ring(down)[0]
    load = {each.replica: 0 for each in ring}
    return [
        _completed([members[each] for each in replicas], ring, number, len(replicas) + count, load)
        for number, replicas in enumerate(layout, start)
    ]


def rack_label(machine: str, rack: str | None) -> str:
    """Return a label that is equal for all brokers of a rack. A machine without one is its own
    rack."""
    return f"machine {machine}" if rack is None else f"rack {rack}"


def _ring(candidates: Sequence[PlacementCandidate]) -> tuple[_Ring, bool]:
    """Order the brokers so that neighbours differ in rack and machine. Also return whether all
    racks, and all machines, have equally many brokers."""
    racks: dict[str, dict[str, list[_RingMember]]] = {}
    for replica, machine, rack in sorted(candidates, key=lambda candidate: candidate.replica):
        label = rack_label(machine, rack)
        on_machine = racks.setdefault(label, {}).setdefault(machine, [])
        on_machine.append(_RingMember(replica, machine, label))
    ring = _alternating([_alternating([*machines.values()]) for machines in racks.values()])
    sizes = (Counter(member.rack for member in ring), Counter(member.machine for member in ring))
    return ring, all(len(set(counts.values())) == 1 for counts in sizes)


def _alternating(groups: Sequence[_Ring]) -> _Ring:
    """Interleave the lists: the first item of each, then the second of each, and so on."""
    rows = range(max(map(len, groups)))
    return [members[row] for row in rows for members in groups if row < len(members)]


def _dealt(ring: _Ring, number: int, count: int) -> Replicas:
    size = len(ring)
    shared = gcd(size, count)
    first = number * count % size
    leader = number // (size // shared) % shared
    return tuple([ring[(first + (leader + step) % count) % size].replica for step in range(count)])


def _chosen(ring: _Ring, number: int, count: int, load: dict[ReplicaId, int]) -> Replicas:
    leader = ring[number % len(ring)]
    load[leader.replica] += 1
    return _completed([leader], ring, number, count, load)


def _completed(
    chosen: _Ring, ring: _Ring, number: int, count: int, load: dict[ReplicaId, int]
) -> Replicas:
    """Add brokers from `ring` to a partition's `chosen` brokers until it has `count` replicas, and
    return them.

    Each time, take the broker whose machine, and then whose rack, has the fewest of the partition's
    replicas. Ties go to the lowest `load`, the number of replicas placed so far, which is updated.
    """
    around = [ring[(number + step) % len(ring)] for step in range(len(ring))]
    used = Counter(label for member in chosen for label in member[1:])
    while len(chosen) < count:
        free = [member for member in around if member not in chosen]
        best = min(free, key=lambda at: (used[at.machine], used[at.rack], load[at.replica]))
        chosen.append(best)
        used.update(best[1:])
        load[best.replica] += 1
    return tuple([member.replica for member in chosen])
