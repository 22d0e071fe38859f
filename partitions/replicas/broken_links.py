"""Finds the pairs of running brokers that are not connected to each other.

    links  []  ->  [node, ...]

Each broker answers with the peers that it hears. Earlier releases do not know the call, so a link
between two of them counts as working.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from typing import Final, NamedTuple

from raftlog.cbor_schema import Int, Items
from raftlog.engine.reachability import PeerReachability

OPERATION: Final = "links"
ANSWER: Final = Items(Int(0), 10_000)


class BrokenLink(NamedTuple):
    """Two running brokers, of which at least one does not hear the other."""

    low: int
    high: int

    def __str__(self) -> str:
        return f"brokers {self.low} and {self.high} cannot connect to each other"


def heard_peers(reach: PeerReachability) -> list[int]:
    """Return the ids of the peers that this broker has heard within an election timeout."""
    return sorted([node for node, peer in reach.peers.items() if reach.answers(peer.replica)])


def find_broken(heard: Mapping[int, Collection[int]]) -> list[BrokenLink]:
    """Return the broken links, given the peers that each reporting broker hears. A broker without
    a report counts as running if another one hears it."""
    running = set(heard).union(*heard.values())
    pairs = {
        BrokenLink(min(node, peer), max(node, peer))
        for node, peers in heard.items()
        for peer in running.difference(peers, [node])
    }
    return sorted(pairs)


def among(links: Iterable[BrokenLink], nodes: Collection[int]) -> list[BrokenLink]:
    """Return those of `links` that have both ends in `nodes`."""
    return [link for link in links if link.low in nodes and link.high in nodes]


def count_connected(links: Iterable[BrokenLink], nodes: Collection[int]) -> int:
    """Return how many of `nodes` are all connected to each other, despite the broken `links`.

    One broker that reaches a majority is not enough: it gets no votes if its log is the shortest.
    The search is greedy, so with many broken links the result may be too low, but never too high.
    """
    left = set(nodes)
    while links := among(links, left):
        ends = Counter([node for link in links for node in (link.low, link.high)])
        left.remove(ends.most_common(1)[0][0])
    return len(left)
