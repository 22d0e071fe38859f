"""Assembles one member of a store, which serves requests and compacts the history.

Answers are callbacks on the event loop's thread. Reads access `machine.keys` directly, after
`reads` has confirmed that the keys are current, or at once if the caller accepts stale data.
"""

from collections.abc import Callable
from typing import Any, Final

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
from metadata.store.values import Status, StoreLimits
from metadata.store.watchers import StoreWatchers
from metadata.store.writes import Writes
from raftlog.boundary import PeriodicTask, boundary_of
from raftlog.disk.properties import Properties
from raftlog.engine import Engine, MachineReplica
from raftlog.ready import SoftState
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

COMPACT_AFTER: Final = 1_000
"""The history is compacted once it exceeds its limit by this many revisions, or by a tenth if that
is less. Each compaction is a log entry, which costs the members as much as dozens of writes that
share one."""
COMPACT_VERSIONS: Final = 2_000
"""One compaction processes about this many versions of keys, which takes about 3 ms."""
NEARLY_FULL: Final = 0.9
"""Above this fraction of the quota, the older half of the history is compacted, even if the history
is within `history_revisions`."""
HISTORY_MIN: Final = 100
"""When memory is short, the history of old key versions is halved only if at least this many
revisions remain, because watchers may be slightly behind. This minimum does not apply if the
history takes more than HISTORY_SHARE of the storage quota."""
HISTORY_SHARE: Final = 0.05
"""If old versions of keys take more than this fraction of the storage quota, they are compacted
when memory is short, even if they span only a few revisions."""
LATE_BYTES: Final = 8 * 1024 * 1024
"""Old versions of keys may push the store over its quota by HISTORY_SHARE of the quota plus this
many bytes before writes are refused. This leaves room for writes that arrive while a compaction is
in progress."""
SAVE_USERS_US: Final = 1_000_000
"""A snapshot is taken this long after a change of users or roles."""


def checked_limits(given: object) -> StoreLimits:
    """Validate the option `limits`, and convert its values to integers. None gives the defaults.
    Raises TypeError and InvalidOption."""
    if given is None:
        return StoreLimits()
    if not isinstance(given, StoreLimits):
        raise arguments.wrong_type("limits", "a StoreLimits", given)
    limits = {name: arguments.number(name, each) for name, each in given._asdict().items()}
    for name, limit in limits.items():
        if limit < (low := 1 if name.endswith("_bytes") else 0):
            raise arguments.InvalidOption(f"{name} must be at least {low}, not {limit}")
    return StoreLimits(*map(int, limits.values()))


class StoreMember:
    """A replica, with the components that serve its reads, writes, leases and watches.

    Create it before the replica is started.
    """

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
        """Connect the member's components to its replica.

        `hears` returns whether a replica's process is connected to this one. If `fixed` is not
        empty, changes of members are refused with that text. `ask_support` replaces the default way
        to find the feature level that all members support.
        """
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
        self.may_skip: Callable[[], bool] = lambda: False
        """Whether all members are known to support `Writes.skip_to`."""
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
        self.refusal = ""
        """If a test has set this reason, clients' calls fail at once with Unavailable."""
        self.open_port = ""
        """Why clients could pose as members, if they could. Authentication then cannot be
        enabled."""
        self.disk_refusal: Callable[[int], str] | None = None
        """Given a number of new bytes, this returns why the disk has no space for them, or ""."""
        self.pending = PendingRequests(reactor)
        self._compaction = PeriodicTask(reactor, "store compaction", self._compact)
        self._compacting = 0
        """The revision up to which this member, as the leader, has proposed to compact."""
        self._users_changed = self._saves_users = False
        self.calls: dict[str, CallCounters] = {}
        """By the path of each method of etcd's API, once that API is served."""
        self.backend: Any = None
        """The `EtcdBackend` that all ports of etcd's API share; None before one is opened."""
        self.leader_changes = 0
        self._leader: ReplicaId | None = None
        replica.watch_leadership(self._count_leaders)
        replica.watch_leadership(self._compact_if_full)
        replica.on_applied = self._applied
        self.machine.on_answer = self.writes.answered
        self.machine.on_restored = self.writes.find_answers
        self.machine.on_lease = self.lessor.changed
        self.machine.auth.on_changed.append(self._save_users_soon)

    def write(self, operation: Operation, on_result: OnResult, actor: Actor = MEMBER) -> None:
        """Validate the operation, and apply it exactly once. Raises Refused, also for an invalid
        operation: no API of this process has another way into the log."""
        refuse_invalid(operation)
        if actor is not MEMBER:
            self.check_ranges(operation)
        self.check(operation)
        self.session.write(operation, on_result, actor)

    def check(self, operation: Operation) -> None:
        """Refuse an operation that this member cannot accept now.

        Raises NoSpace if the quota or the disk is used up. Raises InvalidRequest for a change of
        members that are fixed, and for enabling authentication that clients could bypass.
        """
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
        """Return whether the store's storage quota is used up.

        That is the case if the live data alone exceeds the quota. Old versions of keys only make
        the store full if they push it far over the quota and can still be compacted, so a
        compaction that is a little late does not block writes.
        """
        keys, quota = self.machine.keys, self.limits.quota_bytes
        if keys.bytes_used <= quota:
            return False
        late = keys.bytes_used > quota + quota * HISTORY_SHARE + LATE_BYTES
        return keys.bytes_used - keys.history_bytes > quota or (
            late and keys.compacted < keys.revision
        )

    def check_ranges(self, operation: Operation) -> None:
        """Raise TooLarge for a transaction whose ranges have so many keys that it would keep all
        members busy for long."""
        keys, most = self.machine.keys, self.limits.transaction_keys
        if type(operation) is not Txn or keys.busy:
            return
        if visited(keys, operation) > most:
            raise TooLarge(f"the transaction would look at more than {most} keys: split it", most)

    def status(self) -> Status:
        """Return the store's status as this member sees it."""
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
        """Describe each source of unexpected exceptions that the process has recently survived."""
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
        """Schedule a snapshot after users or roles have changed. A restarted member enforces the
        users of its snapshot until it hears from a leader."""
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

    def _compact_if_full(self, state: SoftState) -> None:
        """Compact as a new leader, since a full store refuses the puts that would trigger that."""
        if state.leader == self.me and state.confirmed and self.full:
            self._compaction.after(0)

    def _compact(self) -> None:
        """As the leader, propose a compaction if the history is too long, or if memory is short."""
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
        """Return the revision up to which old versions of keys (the history) should be compacted
        now, or 0 for no compaction. The first row that matches decides:

        | Condition                                              | What is compacted         |
        |--------------------------------------------------------|---------------------------|
        | the history is well above `history_revisions`          | all beyond that limit     |
        | an earlier compaction is not applied yet               | nothing                   |
        | the history is large, and the storage quota exceeded   | all but its newest eighth |
        | the history is large, and the storage quota nearly hit | its older half            |
        """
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
    """Create the store's member for a replica, with the identity and the initial voters in the
    `properties` of its directory."""
    initial_voters = tuple(
        [ListedMember(v.node_id, v.directory_id, v.address) for v in properties.voters]
    )
    me, hears = properties.replica, engine.reachability.hears
    return StoreMember(
        engine.reactor, rpc, replica, me, limits, initial_voters, hears, fixed, ask_support
    )


def grows(operation: Operation) -> bool:
    """Return whether the operation may add data, so that a full store must refuse it."""
    if type(operation) is Txn:
        return any(map(grows, (*operation.then, *operation.otherwise)))
    return type(operation) in (Put, Grant)


def _put_bytes(operation: Operation) -> int:
    if type(operation) is Txn:
        return sum(map(_put_bytes, (*operation.then, *operation.otherwise)))
    return len(operation.key) + len(operation.value) if type(operation) is Put else 0
