"""Raises a store's feature level (`state.feature_levels`) as soon as all members support it.

The leader repeatedly asks every member for its highest level, and writes an empty entry of the
lowest of those. A member that is down keeps the level where it is. There are two RPCs:

    store_level  null   ->  the highest level that the member supports
    store_raise  level  ->  "" if the leader is raising the level, or else why it cannot
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, NamedTuple

from metadata.rpc import TEXT, OnAnswer, Rpc, RpcAnswer
from metadata.store.state.feature_levels import LEVEL_MAX, LEVEL_MIN
from metadata.store.state.machine import StoreMachine, encode_entry
from metadata.store.state.members import ListedMember
from raftlog.boundary import PeriodicTask
from raftlog.cbor_schema import ANYTHING, Int
from raftlog.engine import MachineReplica
from raftlog.errors import GroupOffline, NotLeader, Overloaded
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

SUPPORTED: Final = "store_level"
RAISE: Final = "store_raise"
INTERVAL_US: Final = 1_000_000
"""The leader polls the members' feature levels at this interval, which is also each poll's
timeout."""
RETRY_US: Final = 100_000


class Support(NamedTuple):
    """The highest feature level that all members support."""

    level: int
    obstacle: str = ""
    """Why the level is not higher, for an operator."""


OnSupport = Callable[[Support], None]
AskSupport = Callable[[OnSupport], None]
"""Finds out which feature level all members support, and calls back once."""


def ask_members(rpc: Rpc, members: Iterable[ListedMember], on_support: OnSupport) -> None:
    """Ask the members for their feature levels. Members that were never started have no data, and
    do not count."""
    started = [member for member in members if member.directory]
    found: list[Support] = []

    def answered(member: ListedMember, answer: RpcAnswer) -> None:
        if answer.error is None:
            earlier = f"the member at {member.address} runs an earlier release: upgrade it"
            found.append(Support(answer.value, earlier))
        else:
            silent = f"the member at {member.address} does not respond: start or remove it"
            found.append(Support(LEVEL_MIN, silent))
        if len(found) == len(started):
            on_support(min(found))

    for member in started:
        rpc.call(member.node, SUPPORTED, None, partial(answered, member), INTERVAL_US, Int(1))


class Upgrades:
    """Raises the level while this member leads, and lets writes wait for a level that they need."""

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        replica: MachineReplica[None],
        me: ReplicaId,
        ask_support: AskSupport,
    ) -> None:
        assert isinstance(replica.machine, StoreMachine)
        self._machine = replica.machine
        self._reactor = reactor
        self._rpc = rpc
        self._replica = replica
        self._me = me
        self._ask_support = ask_support
        self._polling = PeriodicTask(reactor, "store upgrade", self._poll)
        self._proposed = (0, 0)
        """The term and level of the last proposal, which is not repeated."""
        self._applied = LEVEL_MIN
        self.on_raised: Callable[[], None] = lambda: None
        """Called when the member has applied a higher feature level, also after a restart."""
        rpc.serve(SUPPORTED, ANYTHING, lambda sender, _, on_answer: on_answer(RpcAnswer(LEVEL_MAX)))
        rpc.serve(RAISE, Int(1), self._serve_raise)
        replica.watch_leadership(lambda state: self._leadership())

    def applied(self) -> None:
        """Call `on_raised` if the entries that were just applied have raised the feature level."""
        if self._machine.level > self._applied:
            self._applied = self._machine.level
            self.on_raised()

    def reach(self, level: int, on_done: Callable[[str], None], wanted: Callable[[], bool]) -> None:
        """Get the store upgraded to the feature level (format version) `level`. Call `on_done` with
        "" once this member has applied that level, or with the reason why the upgrade is
        impossible.

        Without a leader, this keeps trying while `wanted()` is true. Only the leader can refuse:
        this member's own level may be lower just because it lags, or because the store is new.
        """

        def answered(answer: RpcAnswer) -> None:
            if answer.error is not None or not answer.value:
                again = partial(self.reach, level, on_done, wanted)
                self._reactor.call_at(self._reactor.now_us() + RETRY_US, again)
            elif wanted():
                on_done(f"this needs feature level {level} of the store, but {answer.value}")

        leader = self._replica.state.leader
        if not wanted():
            return
        if self._machine.level >= level:
            on_done("")
        elif leader is None:
            answered(RpcAnswer(""))
        else:
            self._rpc.call(leader.node, RAISE, level, answered, 2 * INTERVAL_US, TEXT)

    # --- as the leader

    def _leads(self) -> bool:
        return self._replica.state.leader == self._me and self._replica.state.confirmed

    def _leadership(self) -> None:
        self._polling.cancel()
        self._polling.run()

    def _poll(self) -> None:
        if self._machine.level < LEVEL_MAX and self._leads():
            self._polling.after(INTERVAL_US)
            self._ask_support(self._propose)

    def _propose(self, support: Support) -> None:
        level = min(support.level, LEVEL_MAX)
        proposal = (self._replica.state.term, level)
        if level > self._machine.level and proposal != self._proposed:
            try:
                self._replica.propose(encode_entry([], level), lambda outcome, result: None)
            except NotLeader, Overloaded, GroupOffline:
                return  # the next round tries again
            self._proposed = proposal

    def _serve_raise(self, sender: ReplicaId, level: Any, on_answer: OnAnswer) -> None:
        def on_answers(support: Support) -> None:
            self._propose(support)
            on_answer(RpcAnswer("" if support.level >= level else support.obstacle))

        if self._machine.level >= level or not self._leads():
            on_answer(RpcAnswer(""))  # the caller asks again
        else:
            self._ask_support(on_answers)
