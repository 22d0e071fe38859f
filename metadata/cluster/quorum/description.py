"""Serves the state of the metadata quorum, as its leader knows it, for Kafka's DescribeQuorum.

The request between brokers has no arguments:

    describe_quorum  []  ->  [leader, term, commit, voters, observers]

`leader` is a node id. Each voter or observer is `[node, directory, end, heard, caught up]`. `end`
is the index of the replica's last entry. `heard` and `caught up` are the wall-clock times, in ms,
when the leader last heard from the replica, and when the replica last had the whole log. Each of
these three may be UNKNOWN.

`end` is the last entry that the replica acknowledged in this term, so it is unknown until the
replica first responds to a new leader.
"""

from typing import Any, NamedTuple

from metadata.cluster.quorum.client import NOT_CONTROLLER
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from raftlog.cbor_schema import ANYTHING, Id, Int, Items, Struct
from raftlog.core import members_of
from raftlog.core.membership import voters_of
from raftlog.core.progress import Progress
from raftlog.seams import Reactor
from raftlog.types import MAX_TERM, ReplicaId, Role

DESCRIBE_QUORUM = "describe_quorum"
UNKNOWN = -1


class QuorumMember(NamedTuple):
    """The progress of one replica of the metadata log.

    `end` is the index of its last entry. `heard_ms` and `caught_up_ms` are the wall-clock times
    when the leader last heard from it, and when it last had the whole log. Each may be UNKNOWN.
    """

    node: int
    directory: bytes
    end: int
    heard_ms: int
    caught_up_ms: int


class QuorumView(NamedTuple):
    """The state of the metadata quorum as its leader knows it, from which DescribeQuorum is
    answered."""

    leader: int
    term: int
    commit: int
    """Index of the last committed entry."""
    voters: tuple[QuorumMember, ...]
    observers: tuple[QuorumMember, ...]
    """The brokers that follow the metadata log without a vote."""


_NODE = Int(0, 2**31 - 1)
_POSITION = Int(UNKNOWN)
_MEMBERS = Items(
    Struct(
        QuorumMember,
        (
            ("node", _NODE),
            ("directory", Id(16)),
            ("end", _POSITION),
            ("heard_ms", _POSITION),
            ("caught_up_ms", _POSITION),
        ),
    ),
    high=10_000,
)
QUORUM = Struct(
    QuorumView,
    (
        ("leader", _NODE),
        ("term", Int(0, MAX_TERM)),
        ("commit", Int(0)),
        ("voters", _MEMBERS),
        ("observers", _MEMBERS),
    ),
)
"""The response to DESCRIBE_QUORUM."""


class QuorumDescriber:
    """Serves DESCRIBE_QUORUM on a voter; only the leader answers it."""

    def __init__(self, reactor: Reactor, rpc: Rpc, app: MetadataReplica) -> None:
        self._reactor = reactor
        self._app = app
        rpc.serve(DESCRIBE_QUORUM, ANYTHING, self._serve)

    def _serve(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        node = self._app.group.node
        if node.role is not Role.LEADER or not node.confirmed:
            on_answer(RpcAnswer(error=NOT_CONTROLLER, message="this broker is not the controller"))
            return
        members = [list(self._member(replica)) for replica in voters_of(node.configuration)]
        observers = [list(each) for each in self._observers()]
        on_answer(RpcAnswer([node.me.node, node.term, node.commit, members, observers]))

    def _member(self, replica: ReplicaId) -> QuorumMember:
        node = self._app.group.node
        if replica == node.me:
            now_ms = self._reactor.wall_ms()
            return QuorumMember(*replica, node.last_index, now_ms, now_ms)
        progress = node.progress.get(replica)
        if progress is None or not progress.match:
            return QuorumMember(*replica, UNKNOWN, UNKNOWN, UNKNOWN)
        heard_ms = self._heard_ms(progress)
        caught_up_ms = heard_ms if progress.match == node.last_index else UNKNOWN
        return QuorumMember(*replica, progress.match, heard_ms, caught_up_ms)

    def _heard_ms(self, progress: Progress) -> int:
        """Return when the follower was last heard from, in wall-clock ms. For an idle follower, the
        heartbeats between the two brokers count."""
        now = self._reactor.now_us()
        heard = now if progress.covered or progress.heard_us < 0 else progress.heard_us
        return self._wall_ms(heard)

    def _wall_ms(self, at_us: int) -> int:
        return self._reactor.wall_ms() - (self._reactor.now_us() - at_us) // 1000

    def _observers(self) -> list[QuorumMember]:
        """Describe the learners, and every registered broker that is not a member of the Raft
        group."""
        node = self._app.group.node
        configuration = node.configuration
        members = members_of(configuration)
        others = [broker.replica for _, broker in sorted(self._app.image.brokers.items())]
        return [
            *map(self._member, configuration.learners),
            *(
                QuorumMember(*replica, UNKNOWN, UNKNOWN, UNKNOWN)
                for replica in others
                if replica not in members
            ),
        ]
