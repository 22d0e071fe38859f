"""Finds the pairs of running brokers that are not connected to each other.

    links  [node, ...]  ->  [[node, ...], [[node, error, responds], ...]]

Each broker answers with the peers that it hears, and with why it could not connect to the others.
If the call names brokers, only those count as heard, and only once a large ping has reached them.
"""

import textwrap
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

import structlog

from metadata.rpc import TEXT, OnAnswer, Rpc, RpcAnswer
from partitions.broker.replicas.breaking_links import BreakingLinks
from raftlog.boundary import PeriodicTask
from raftlog.cbor_schema import BOOL, Int, Items, tuple_of
from raftlog.engine import Engine
from raftlog.engine.network.dialing import DialFailure
from raftlog.types import ReplicaId

log = structlog.get_logger()

OPERATION: Final = "links"
_PEERS_MAX: Final = 10_000
ANSWER: Final = tuple_of(
    heard=Items(Int(0), _PEERS_MAX),
    failures=Items(tuple_of(node=Int(0), error=TEXT, responds=BOOL), _PEERS_MAX),
)
Report = tuple[Sequence[int], Sequence[tuple[int, str, bool]]]
"""One broker's `ANSWER`."""
ERROR_CHARACTERS_MAX: Final = 300
SILENT: Final = "no response"
LOOK_US: Final = 2_000_000
GRACE_US: Final = 10_000_000
"""A link is reported once it has been broken for this long. A broker that starts connects to its
peers some seconds apart."""
ASKED_MAX: Final = 3
"""So many peers are asked whether they hear a missing broker."""


class BrokenLink(NamedTuple):
    """Two running brokers, of which at least one does not hear the other."""

    low: int
    high: int
    error: str

    def __str__(self) -> str:
        return f"brokers {self.low} and {self.high} cannot connect to each other ({self.error})"


class LinkWatch:
    """Tells other brokers whom this one hears, and finds its links that stay broken."""

    def __init__(
        self,
        *,
        engine: Engine,
        rpc: Rpc,
        brokers: Callable[[], Collection[int]],
        dial_failure: Callable[[int], DialFailure | None],
        refuses: Callable[[int], bool],
        probe: Callable[[int], bool],
        incarnation: Callable[[int], int | None],
    ) -> None:
        """`brokers()` returns the registered brokers, and `refuses(node)` whether nothing listens
        on a broker's peer port. `probe` is that of `LostAppends`, and `incarnation` that of
        `BreakingLinks`."""
        self._engine = engine
        self._rpc = rpc
        self._brokers = brokers
        self._dial_failure = dial_failure
        self._refuses, self._probe = refuses, probe
        self._task = PeriodicTask(engine.reactor, "links", self._look)
        self._heard_by_others: set[int] = set()
        self._since_us: dict[int, int] = {}
        self._broken: dict[int, str] = {}
        self.breaking = BreakingLinks(engine.reachability, incarnation)
        rpc.serve(OPERATION, Items(Int(0), _PEERS_MAX), self._serve)

    def start(self) -> None:
        """Schedule the next check."""
        self._task.after(LOOK_US)

    def broken(self) -> dict[int, str]:
        """Return the last error for each broker that seems to run, and has long been out of
        reach."""
        heard = self._heard()
        return {node: error for node, error in self._broken.items() if node not in heard}

    def _heard(self) -> list[int]:
        reach = self._engine.reachability
        return sorted([node for node, peer in reach.peers.items() if reach.answers(peer.replica)])

    def _report(self) -> Report:
        heard, failures = self._heard(), []
        for node in sorted({*self._brokers()}.difference(heard, [self._engine.me.node])):
            error, responds = self._dial_failure(node) or (SILENT, False)
            failures.append((node, textwrap.shorten(error, ERROR_CHARACTERS_MAX), responds))
        return heard, failures

    def _serve(self, sender: ReplicaId, probed: Sequence[int], on_answer: OnAnswer) -> None:
        heard, failures = self._report()
        if probed:
            heard = [node for node in heard if node in probed and self._probe(node)]
        on_answer(RpcAnswer([heard, [list(each) for each in failures]]))

    def _look(self) -> None:
        self.start()
        now_us, (heard, failures) = self._engine.reactor.now_us(), self._report()
        self.breaking.check(now_us)
        # A missing peer runs if it has responded to a handshake, or if another one hears it. A
        # broker that hears nobody cannot ask, and is more likely cut off than the only one left.
        errors = {
            node: error
            for node, error, responds in failures
            if responds or node in self._heard_by_others or not (heard or self._refuses(node))
        }
        self._since_us = {node: self._since_us.get(node, now_us) for node in errors}
        broken = {n: error for n, error in errors.items() if now_us >= self._since_us[n] + GRACE_US}
        for node in sorted(broken.keys() - self._broken.keys()):
            log.warning("cannot connect to a peer", peer=node, error=broken[node])
        self._broken, self._heard_by_others = broken, set()
        if failures:
            for node in heard[:ASKED_MAX]:
                self._rpc.call(
                    node, OPERATION, [], self._task.later(self._answered), LOOK_US, ANSWER
                )

    def _answered(self, answer: RpcAnswer) -> None:
        if answer.error is None:
            self._heard_by_others.update(answer.value[0])


def find_broken(reports: Mapping[int, Report]) -> list[BrokenLink]:
    """Return the broken links, given the brokers' reports. A broker without a report counts as
    running if another one hears it, or has got a response to a handshake."""
    running = set(reports)
    for heard, failures in reports.values():
        running.update(heard, [node for node, _, responds in failures if responds])
    found: dict[tuple[int, int], str] = {}
    for node, (heard, failures) in sorted(reports.items()):
        errors = {peer: error for peer, error, _ in failures}
        for peer in running.difference(heard, [node]):
            pair = min(node, peer), max(node, peer)
            if found.get(pair, SILENT) == SILENT:
                found[pair] = errors.get(peer, SILENT)
    return [BrokenLink(*pair, error) for pair, error in sorted(found.items())]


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
