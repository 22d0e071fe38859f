"""One member of a store: it serves requests, and compacts the history.

Answers are callbacks on the loop's thread. Reads access `machine.keys` directly, after `reads` has
confirmed that they are current, or without that if stale data is accepted.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple

from metadata.rpc import Rpc
from metadata.store import arguments
from metadata.store.auth.authenticator import StoreAuthenticator
from metadata.store.auth.changes import ENABLE, MEMBER, Actor, ChangeAuth
from metadata.store.auth.restart import UnappliedUsers
from metadata.store.client_session import OnResult, StoreSession
from metadata.store.errors import InvalidRequest, NoSpace, Refused, TooLarge
from metadata.store.lessor import Lessor
from metadata.store.membership import StoreMembership
from metadata.store.metrics.calls import CallCounters
from metadata.store.operations import (
    AddMember,
    Compact,
    Grant,
    Operation,
    Put,
    RemoveMember,
    Txn,
    UpdateMember,
)
from metadata.store.pending import PendingRequests
from metadata.store.reads import Reads
from metadata.store.state import keyspace
from metadata.store.state.machine import StoreMachine, encode_write, refuse_invalid
from metadata.store.state.members import ListedMember
from metadata.store.state.transactions import visited
from metadata.store.upgrades import AskSupport, Upgrades, ask_members
from metadata.store.values import Status
from metadata.store.watchers import StoreWatchers
from metadata.store.writes import Writes
from raftlog.boundary import PeriodicTask, boundary_of
from raftlog.disk.properties import Properties
from raftlog.engine import Engine, MachineReplica
from raftlog.ready import SoftState
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

COMPACT_AFTER: Final = 1_000
"""Compact when the history is too long by this many revisions, or by a tenth. Each compaction is an
entry, which costs the members as much as dozens of writes in one."""
COMPACT_VERSIONS: Final = 2_000
"""Maximum versions to remove in one compaction, which takes about 3 ms."""
NEARLY_FULL: Final = 0.9
"""Above this part of the quota, the older half of the history is compacted, whatever its
length..."""
HISTORY_MIN: Final = 100
"""...but never the last revisions: watchers may be slightly behind..."""
HISTORY_SHARE: Final = 0.05
"""...unless they take more than this part of the quota."""
LATE_BYTES: Final = 8 * 1024 * 1024
"""Writes that may arrive while a compaction is under way."""
SAVE_USERS_US: Final = 1_000_000
"""A snapshot is taken so long after a change of users or roles."""


class StoreLimits(NamedTuple):
    """Limits of a member. For the history, the leader's limit applies."""

    history_revisions: int = 10_000
    """Revisions to keep for reads and watches; older ones are compacted."""
    quota_bytes: int = 1024 * 1024 * 1024
    """Maximum memory of keys, values, their history, and leases."""
    transaction_keys: int = 1_000_000
    """Maximum keys in the ranges of a transaction: all members pause while they look at them."""
    watches: int = 1_000_000
    """Maximum watches of clients; each takes about a kilobyte outside the quota."""
    pending_bytes: int = 256 * 1024 * 1024
    """Maximum size of writes over etcd's API that wait for a majority."""


def checked_limits(given: object) -> StoreLimits:
    """The option `limits`, with whole numbers. Raises TypeError and InvalidOption."""
    if given is None:
        return StoreLimits()
    if not isinstance(given, StoreLimits):
        raise arguments.wrong_type("limits", "a StoreLimits", given)
    limits = {name: arguments.number(name, each) for name, each in given._asdict().items()}
    for name, limit in limits.items():
        if limit < (low := 1 if name.endswith("_bytes") else 0):
            raise arguments.InvalidOption(f"{name} is at least {low}, not {limit}")
    return StoreLimits(*map(int, limits.values()))


class StoreMember:
    """A member, created with its replica before that is started."""

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        replica: MachineReplica[None],
        me: ReplicaId,
        limits: StoreLimits,
        initial_voters: tuple[ListedMember, ...],
        hears: Callable[[ReplicaId], bool],
        fixed: str = "",
        ask_support: AskSupport | None = None,
    ) -> None:
        """`StoreMembership` describes `initial_voters` and `hears`. `fixed`: the reason why members
        cannot change. `ask_support` replaces asking the members for their feature levels."""
        assert isinstance(replica.machine, StoreMachine)
        self.machine = replica.machine
        self.me = me
        self.reactor = reactor
        self.boundary = boundary_of(reactor)
        self.boundary.protect(keyspace.__name__)
        self.boundary.deliberate(Refused)
        self.replica = replica
        self.rpc = rpc
        self.limits = limits
        self._fixed = fixed
        is_initial_voter = any(
            each.node == me.node and each.directory in (me.directory, b"")
            for each in initial_voters
        )
        self.reads = Reads(reactor, rpc, replica, me, joined=not is_initial_voter)
        ask_support = ask_support or (lambda found: ask_members(rpc, self.membership.listed, found))
        self.upgrades = Upgrades(reactor, rpc, replica, me, ask_support)
        self.writes = Writes(reactor, rpc, replica, me.node, self.upgrades)
        self.lessor = Lessor(reactor, rpc, replica, self.machine, self.writes, me)
        self.watchers = StoreWatchers(self.machine, limits.history_revisions)
        self.session = StoreSession(self.writes, reactor.random)
        self.membership = StoreMembership(
            reactor,
            replica,
            self.machine,
            self.writes,
            me,
            initial_voters,
            hears,
            fixed=bool(fixed),
        )
        self.authenticator = StoreAuthenticator(reactor, self.machine.auth)
        self.unapplied_users = UnappliedUsers(reactor, replica)
        self.open_port = ""
        """Why clients could act as members, if they could."""
        self.disk_refusal: Callable[[int], str] | None = None
        """Why the disk has no space for so many new bytes; empty if it has."""
        self.pending = PendingRequests(reactor)
        self._compaction = PeriodicTask(reactor, "store compaction", self._compact)
        self._compacting = 0
        """The revision that this leader has proposed to compact to."""
        self._users_changed = self._saves_users = False
        self.calls: dict[str, CallCounters] = {}
        """By the path of a method of etcd's API, once that is served."""
        self.backend: Any = None
        """What all ports of that API share."""
        self.leader_changes = 0
        self._leader: ReplicaId | None = None
        replica.watch_leadership(self._count_leaders)
        replica.on_applied = self._applied
        self.machine.auth.on_changed.append(self._save_users_soon)

    def write(self, operation: Operation, on_result: OnResult, actor: Actor = MEMBER) -> None:
        """Apply the operation exactly once. Raises Refused, also if it is invalid: no API of this
        process has another way into the log."""
        refuse_invalid(operation)
        if actor is not MEMBER:
            self.check_ranges(operation)
        self.check(operation)
        self.session.write(operation, on_result, actor)

    def check(self, operation: Operation) -> None:
        """Raises NoSpace on a full disk, and InvalidRequest for changes of fixed members."""
        if self._fixed and type(operation) in (AddMember, RemoveMember, UpdateMember):
            raise InvalidRequest(self._fixed)
        if type(operation) is ChangeAuth and operation.action == ENABLE and self.open_port:
            raise InvalidRequest(f"authentication would protect nothing: {self.open_port}")
        if self.full and grows(operation):
            raise NoSpace(
                f"the store holds {self.machine.keys.bytes_used} bytes, its quota is "
                f"{self.limits.quota_bytes}: delete keys, or keep less history",
                self.limits.quota_bytes,
            )
        if self.disk_refusal is not None and grows(operation):
            if refusal := self.disk_refusal(_put_bytes(operation)):
                raise NoSpace(refusal, self.limits.quota_bytes)

    @property
    def full(self) -> bool:
        """Whether the quota is used up. History counts only while it is large and can be
        compacted: writes do not wait for a compaction that is a little late."""
        keys, quota = self.machine.keys, self.limits.quota_bytes
        if keys.bytes_used <= quota:
            return False
        late = keys.bytes_used > quota + quota * HISTORY_SHARE + LATE_BYTES
        return keys.bytes_used - keys.history_bytes > quota or (
            late and keys.compacted < keys.revision
        )

    def check_ranges(self, operation: Operation) -> None:
        """Raises TooLarge for a transaction that would keep all members busy for long."""
        keys, most = self.machine.keys, self.limits.transaction_keys
        if type(operation) is not Txn or keys.busy:
            return
        if visited(keys, operation) > most:
            raise TooLarge(f"the transaction would look at more than {most} keys: split it", most)

    def status(self) -> Status:
        """The store's status from this member's view."""
        keys, state, age_us = self.machine.keys, self.replica.state, self.reads.age_us()
        return Status(
            member=self.me.node,
            leader=state.leader.node if state.leader is not None and state.confirmed else None,
            revision=keys.revision,
            compacted=keys.compacted,
            keys=len(keys),
            leases=len(keys.leases),
            bytes_used=keys.bytes_used,
            quota_bytes=self.limits.quota_bytes,
            age_ms=None if age_us is None else age_us // 1000,
            feature_level=self.machine.level,
            warnings=self.recent_faults(),
        )

    def recent_faults(self) -> tuple[str, ...]:
        """A sentence for each place at which an exception was contained lately."""
        return tuple(
            [
                f"{fault.place}: {fault.total} unexpected exceptions, the last a {fault.error}; "
                "see the log"
                for fault in self.boundary.faults()
                if fault.is_recent
            ]
        )

    def _count_leaders(self, state: SoftState) -> None:
        self.leader_changes += state.leader not in (None, self._leader)
        self._leader = state.leader

    def _applied(self) -> None:
        self.watchers.applied()
        self.membership.applied()
        self.upgrades.applied()
        self._compaction.run()

    def _save_users_soon(self) -> None:
        """A restarted member has the users of its snapshot until it hears from a leader."""
        if self.machine.auth.changes:
            self._users_changed = True
            if not self._saves_users:
                self._saves_users = True
                self._save_users_later(0)

    def _save_users_later(self, index: int) -> None:
        def save() -> None:
            wanted = self.replica.applied if self._users_changed else index
            self._users_changed = False
            self._saves_users = not self.replica.hasten_snapshot(wanted)
            if self._saves_users:
                self._save_users_later(wanted)

        self.reactor.call_at(self.reactor.now_us() + SAVE_USERS_US, save)

    def _compact(self) -> None:
        """As the leader: compact the history if it is too long, or if memory is short."""
        if self.replica.state.leader != self.me or not self.replica.state.confirmed:
            self._compacting = 0
            return
        keys = self.machine.keys
        compacted = max(keys.compacted, 1)
        compacting = max(compacted, self._compacting)
        newest = self._forgettable(compacted, compacting)
        if newest:
            revision = keys.compaction_step(compacting, newest, COMPACT_VERSIONS)
            number = self.reactor.random.getrandbits(63)
            if self.writes.propose(encode_write(0, number, 0, Compact(revision))):
                self._compacting = revision

    def _forgettable(self, compacted: int, compacting: int) -> int:
        """The newest revision to compact to, or 0."""
        keys, kept = self.machine.keys, self.limits.history_revisions
        if keys.revision - compacting > kept + min(kept // 10, COMPACT_AFTER):
            return keys.revision - kept
        if compacting > compacted:
            return 0  # wait for the effect of the last compaction first
        history = keys.revision - compacted
        quota = self.limits.quota_bytes
        large = history > 2 * HISTORY_MIN or keys.history_bytes > quota * HISTORY_SHARE
        if history and large and keys.bytes_used > quota * NEARLY_FULL:
            return keys.revision - history // (8 if keys.bytes_used > quota else 2)
        return 0


def member_of(
    engine: Engine,
    rpc: Rpc,
    replica: MachineReplica[None],
    properties: Properties,
    limits: StoreLimits,
    *,
    fixed: str = "",
    ask_support: AskSupport | None = None,
) -> StoreMember:
    """Create the member whose directory has these `properties`."""
    initial_voters = tuple(
        [ListedMember(v.node_id, v.directory_id, v.address) for v in properties.voters]
    )
    me, hears = properties.replica, engine.reachability.hears
    return StoreMember(
        engine.reactor, rpc, replica, me, limits, initial_voters, hears, fixed, ask_support
    )


def grows(operation: Operation) -> bool:
    """Whether a full store refuses it."""
    if type(operation) is Txn:
        return any(map(grows, (*operation.then, *operation.otherwise)))
    return type(operation) in (Put, Grant)


def _put_bytes(operation: Operation) -> int:
    if type(operation) is Txn:
        return sum(map(_put_bytes, (*operation.then, *operation.otherwise)))
    return len(operation.key) + len(operation.value) if type(operation) is Put else 0
