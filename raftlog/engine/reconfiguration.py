"""Moves a group, step by step, to a wanted set of members: voters, and learners that stay learners.

The leader makes one change at a time (`next_step`), and the next one when that is committed:

- A new voter starts as a learner and becomes a voter when it has caught up. One that is unreachable
  stays a learner and does not delay the others.
- While a new voter is missing, an unwanted one only leaves in the step in which a new one enters.
  Silence does not change that, because whoever is silent now may be back in a moment. The exception
  is a former directory of a new voter's node: a node holds one replica of a group.
- No change is made unless a majority of the resulting voters is reachable and has caught up.
"""

from collections.abc import Callable, Collection
from typing import Final

from raftlog.backoff import Backoff
from raftlog.core.node import Node
from raftlog.engine.group import Group
from raftlog.errors import GroupOffline, Misconfigured
from raftlog.logs import get_logger
from raftlog.seams import Reactor, Timer
from raftlog.types import Configuration, ReplicaId, Role

log = get_logger()

PAUSE_MIN_US: Final = 50_000
PAUSE_MAX_US: Final = 1_000_000
"""The leader polls whether a learner has caught up, with a back-off between these limits."""


def next_step(
    node: Node,
    wanted: Collection[ReplicaId],
    observers: Collection[ReplicaId] = (),
    *,
    is_move: bool = True,
) -> Configuration | None:
    """Return the next configuration that the leader `node` should propose, or None if it must wait
    or is done.

    `wanted` are the voters, and `observers` the members that do not get a vote. Without `is_move`,
    members are added and removed one by one, as in etcd: a removal does not wait for a newcomer
    that is silent, if the others are a majority of `wanted`.

    For example, a move from the voters A B C to A B D takes these steps:

        Voters   Learners   Next step
        ------   --------   ---------------------------------------------------
        A B C               add D as a learner
        A B C    D          none while D is behind; then exchange C for D
        A B D               none: the move is complete
    """
    active = node.configuration
    if active.outgoing or node.configuration_index > node.commit:
        return None
    arriving = [member for member in wanted if member not in active.voters]
    ready = [member for member in arriving if member in active.learners and node.caught_up(member)]
    awaited = arriving
    if not is_move and 2 * (len(arriving) - len(ready)) < len(wanted):
        awaited = [member for member in arriving if node.hears(member)]
    voters = active.voters
    if all(member in active.learners for member in _learners(arriving, voters)):
        # Prefer to exchange voters. If the result would lack an in-sync majority, only add the new
        # ones, and if that would too, keep the voters as they are.
        for target in (_exchanged(node, wanted, awaited, ready), [*active.voters, *ready]):
            if 2 * sum(_is_in_sync(node, member) for member in target) > len(target):
                voters = tuple(target)
                break
    learners = _learners([*arriving, *observers], voters)
    if set(voters) == set(active.voters) and set(learners) == set(active.learners):
        return None
    return Configuration(voters, (), learners)


def _learners(
    arriving: Collection[ReplicaId], voters: Collection[ReplicaId]
) -> tuple[ReplicaId, ...]:
    """Return the arriving members that can be learners now. A node holds only one replica of a
    group, so a member waits until an older replica on its node has left the voters."""
    taken = {voter.node for voter in voters}
    return tuple([member for member in arriving if member.node not in taken])


def _exchanged(
    node: Node,
    wanted: Collection[ReplicaId],
    arriving: Collection[ReplicaId],
    ready: list[ReplicaId],
) -> list[ReplicaId]:
    """Return the voters of the next configuration in a change towards `wanted`: the current voters
    that stay, the learners in `ready` that have caught up, and the unwanted voters that must remain
    until their replacements have caught up too."""
    voters = node.configuration.voters
    staying = [*[voter for voter in voters if voter in wanted], *ready]
    missing = len(arriving) - len(ready)
    if not missing:
        return staying
    taken = {member.node for member in wanted}
    leaving = [voter for voter in voters if voter.node not in taken]
    leaving.sort(key=lambda voter: not _is_in_sync(node, voter))
    return staying + leaving[: max(missing, len(leaving) - len(ready))]


def _is_in_sync(node: Node, member: ReplicaId) -> bool:
    return member == node.me or node.caught_up(member)


class Reconfiguration:
    """Reconfigures a group while this replica leads it. All replicas must want the same voters."""

    def __init__(
        self,
        reactor: Reactor,
        group: Callable[[], Group],
        on_done: Callable[[], None] = lambda: None,
        *,
        is_current: Callable[[], bool] = lambda: True,
        is_move: bool = True,
        before_change: Callable[[], None] = lambda: None,
    ) -> None:
        """`group()` returns the Raft group to reconfigure, and may raise GroupOffline. `on_done` is
        called when its members are the wanted ones.

        No change is proposed unless `is_current()` confirms that the wanted members are up to date:
        a node that replays its metadata log goes through all member lists that the group ever had.
        For `is_move`, see `next_step`. `before_change` runs right before each change is proposed.
        """
        self._is_move = is_move
        self._before_change = before_change
        self._is_current = is_current
        self._reactor = reactor
        self._group = group
        self._on_done = on_done
        self._wanted: frozenset[ReplicaId] = frozenset()
        self._observers: frozenset[ReplicaId] = frozenset()
        self._backoff = Backoff(PAUSE_MIN_US, PAUSE_MAX_US)
        self._timer: Timer | None = None
        self._impossible: Configuration | None = None
        """The last configuration that the core refused as invalid, kept so that the error is logged
        only once."""

    def want(self, voters: Collection[ReplicaId], observers: Collection[ReplicaId] = ()) -> None:
        """Set the wanted voters, and the members without a vote."""
        self._wanted, self._observers = frozenset(voters), frozenset(observers)
        self.resume()

    def resume(self) -> None:
        """Attempt the next membership change at once. Call this when the replica becomes leader."""
        self._backoff.reset()
        self._step()

    def _step(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        try:
            group = self._group()
        except GroupOffline:
            return
        node = group.node
        if group.closed or group.offline or node.role is not Role.LEADER or not self._wanted:
            return
        if self._is_there(node):
            self._on_done()
            return
        step = next_step(node, sorted(self._wanted), sorted(self._observers), is_move=self._is_move)
        if step is not None and step != self._impossible and self._is_current():
            self._backoff.reset()
            self._before_change()
            refusal = group.try_change(step.voters, step.learners)
            if isinstance(refusal, Misconfigured):  # other refusals pass with time
                self._impossible = step
                log.error("the members cannot be changed as wanted", reason=str(refusal))
        self._timer = self._reactor.call_at(
            self._reactor.now_us() + self._backoff.next(), self._step
        )

    def _is_there(self, node: Node) -> bool:
        active = node.configuration
        return (
            set(active.voters) == self._wanted
            and not active.outgoing
            and set(active.learners) == self._observers
            and node.configuration_index <= node.commit
        )
