"""Keeps the voters of the brokers' key-value store the same as those of the metadata quorum.

The store's leader compares the two sets after every election and every change of the cluster
metadata, so it does not matter why they differ. Other brokers with a listener for the store are its
learners. Brokers of earlier releases can only join as initial voters, so the members do not change
below the feature level STORE_MEMBERS.

The leader invites a broker with this call, and the broker creates its replica if it has none:

    store_invite  [whether it is to vote, the first members]  ->  whether it takes part

The first members are those that the leader's log starts with. None are sent if it starts with a
snapshot, which has them.
"""

from collections.abc import Callable
from typing import Final

from metadata.cluster.codec import REPLICA, VOTERS_MAX
from metadata.cluster.feature_levels import STORE_MEMBERS
from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.quorum.groups import STORE_GROUP
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.rpc import Rpc, RpcAnswer
from partitions.broker.api.admin.store_quorum import StoreQuorumView
from raftlog import tasks
from raftlog.cbor_schema import BOOL, Items, Struct, tuple_of
from raftlog.core.membership import members_of, voters_of
from raftlog.engine import Engine, MachineReplica
from raftlog.engine.reconfiguration import Reconfiguration
from raftlog.errors import GroupOffline
from raftlog.seams import Reactor
from raftlog.types import Configuration, ReplicaId, Role

INVITE: Final = "store_invite"
_FIRST: Final = Struct(Configuration, (("voters", Items(REPLICA, VOTERS_MAX)),))
INVITATION: Final = tuple_of(votes=BOOL, first=_FIRST)
TIMEOUT_US: Final = 2_000_000
RETRY_US: Final = 500_000

_Invitation = tuple[ReplicaId, int, bool]
"""Identifies an invitation to join the key-value store's Raft group: the invited broker, its broker
epoch (since it may have other settings after a restart), and whether it is to vote."""


class FollowedVoters:
    """Changes the key-value store's voters to match the metadata quorum's, while this broker leads
    the store."""

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        replica: MachineReplica[None],
        metadata: MetadataReplica,
        is_current: Callable[[], bool],
    ) -> None:
        """`is_current()` tells whether this broker's copy of the cluster metadata includes
        everything that was committed before this process started."""
        self._reactor = reactor
        self._rpc = rpc
        self._replica = replica
        self._metadata = metadata
        self._reconfiguration = Reconfiguration(
            reactor, lambda: replica.group, is_current=is_current
        )
        self._answers: dict[_Invitation, bool | None] = {}
        """Whether each invited broker takes part in the store; None until it has answered."""
        replica.watch_leadership(lambda state: self._update())
        metadata.watch(self._image_changed)

    def _image_changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        if delta.cluster or delta.brokers:
            self._update()

    def _update(self) -> None:
        image, state = self._metadata.image, self._replica.state
        leads = state.role is Role.LEADER and state.confirmed
        if not leads or image.feature_level < STORE_MEMBERS or not image.voters:
            return
        present = members_of(self._replica.group.node.configuration)
        known = {member.node: member for member in present}
        known |= {node: broker.replica for node, broker in image.brokers.items()}
        voters = {known[node] for node in image.voters if node in known}
        learners, answers = set(), {}
        for broker in image.brokers.values():
            invitation = (broker.replica, broker.epoch, broker.replica in voters)
            if invitation not in self._answers and not broker.fenced:
                self._answers[invitation] = None
                tasks.run(self._invite(invitation), lambda result: None)
            if invitation in self._answers:
                answers[invitation] = self._answers[invitation]
            takes_part = answers.get(invitation)
            if takes_part or (takes_part is None and broker.replica in present):
                learners.add(broker.replica)
        self._answers = answers
        self._reconfiguration.want(voters, learners - voters)

    async def _invite(self, invitation: _Invitation) -> None:
        await tasks.soon(self._reactor)
        replica, _, votes = invitation
        start = self._replica.log.snapshot()
        first = Configuration(()) if start.position.index else start.configuration
        arguments = [votes, _FIRST.pack(first)]
        answer = await tasks.Call[RpcAnswer](
            lambda done: self._rpc.call(replica.node, INVITE, arguments, done, TIMEOUT_US, BOOL)
        )
        if answer.error is None:
            self._answers[invitation] = answer.value
        else:
            await tasks.sleep(self._reactor, RETRY_US)
            self._answers.pop(invitation, None)
        self._update()


def view_of(replica: MachineReplica[None], engine: Engine) -> StoreQuorumView:
    """Describe the key-value store's Raft group as this broker knows it. A change of voters shows
    only when it is complete."""
    try:
        node = replica.group.node
    except GroupOffline:
        return StoreQuorumView(damage=replica.offline_reason)
    leader = replica.state.leader if replica.state.confirmed else None
    settled = node.configuration_at(node.commit)
    voters = (settled.outgoing or settled.voters) if leader else voters_of(node.configuration)
    members = sorted({*voters, *members_of(node.configuration)})
    return StoreQuorumView(
        None if leader is None else leader.node,
        node.term,
        node.commit,
        tuple(sorted(voters)),
        tuple([member for member in members if member not in voters]),
        frozenset([each for each in members if engine.reachability.serves(each, STORE_GROUP)]),
    )
