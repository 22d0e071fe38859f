"""Runs this broker's replica of the embedded key-value store, a Raft group with the same voters as
the metadata quorum.

A broker creates its replica if it is an initial voter (`initial_voters_of`), or when the store's
leader invites it (`store_members`). It never deletes the replica, because the others rely on its
log and votes. So only initial voters that never had a replica can elect a leader with an empty
store, and there is only ever one set of initial voters.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

import structlog

from metadata.cluster.feature_levels import STORE_MEMBERS, STORE_SKIPS, directory_version
from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.quorum.client import ControllerClient
from metadata.cluster.quorum.controller_operations import BOOTSTRAP_STORE
from metadata.cluster.quorum.groups import STATE_DIRECTORIES, STORE_GROUP, first_members
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.cluster.settings import BrokerSettings
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.broker.api.admin.store_quorum import StoreQuorumView
from partitions.broker.assembly.store_members import INVITATION, INVITE, FollowedVoters, view_of
from partitions.broker.replicas.full_disk import DiskGuard
from raftlog.core.membership import encode_configuration
from raftlog.disk.properties import Properties
from raftlog.engine import Engine, MachineReplica, StateMachines
from raftlog.engine.opening import open_log
from raftlog.seams import FileSystem
from raftlog.types import NO_HARD_STATE, Configuration, ReplicaId
from raftlog.wal.wal import Recovered

if TYPE_CHECKING:
    from metadata.store.member import StoreMember

log = structlog.get_logger()

FIXED: Final = (
    "the members of a broker's store follow the metadata quorum: change them with "
    "`quorate cluster voters`, and their addresses in the brokers' settings"
)
RETRY_US: Final = 1_000_000
TIMEOUT_US: Final = 10_000_000


def initial_voters_of(image: MetadataImage, properties: Properties) -> tuple[ReplicaId, ...]:
    """Return the initial voters of the embedded key-value store's Raft group, or an empty tuple if
    they are unknown or not chosen yet.

    Clusters created by earlier releases have no record of them. There they are the initial voters
    of the metadata quorum, from the data directory's `properties`, unless a forced recovery from
    the loss of a majority has replaced those.
    """
    if image.store_founders is not None:
        return image.store_founders
    return properties.founders if image.cluster is not None and not properties.recovery else ()


class BrokerStore:
    """Creates and opens this broker's replica of the key-value store. Most brokers have none, and
    do not load the store's code."""

    def __init__(
        self,
        *,
        settings: BrokerSettings,
        properties: Properties,
        fs: FileSystem,
        disk: DiskGuard,
        engine: Engine,
        rpc: Rpc,
        metadata: MetadataReplica,
        client: ControllerClient,
        address_of: Callable[[int], str],
        is_current: Callable[[], bool],
    ) -> None:
        """`address_of(node)` is the address of a broker's peer listener."""
        self._settings = settings
        self._properties = properties
        self._fs = fs
        self._disk = disk
        self._engine = engine
        self._rpc = rpc
        self._metadata = metadata
        self._client = client
        self._is_current = is_current
        self._address_of = address_of
        self._listens = (settings.store_listener, settings.store_etcd_listener) != (None, None)
        self._has_copy = self._is_asking = False
        self.is_open = False
        """Whether the broker has a replica of the store that clients may use."""
        self.on_open: Callable[[], None] = lambda: None
        self.member: StoreMember | None = None
        """None unless the broker has a replica of the store, or a listener for it."""
        rpc.serve(INVITE, INVITATION, self._invited)

    def keeper(self, recovered: Recovered) -> StateMachines:
        """Return the `StateMachines` with which a starting broker opens and replays its replica of
        the embedded key-value store. It is empty if the data directory has no such replica."""
        known = recovered.groups.get(STORE_GROUP)
        machines, initial_voters = {}, Configuration(())
        if self._listens:
            self._ensure_member()
        if known is not None:
            self._has_copy = self.is_open = True
            machines = {STORE_GROUP: self._ensure_member().replica}
            initial_voters = first_members(known.creation, self._properties)
        return StateMachines(
            self._fs, machines, initial_voters, directory=STATE_DIRECTORIES.__getitem__
        )

    def start(self) -> None:
        """Create this broker's replica of the embedded key-value store if it is one of the initial
        voters, now or once the cluster metadata says so. Also carry out a requested reset of the
        store's root password."""
        if self.member is not None and self.is_open:
            from partitions.broker.assembly.store_root import reset_root_if_asked

            reset_root_if_asked(self._fs, self.member)
        self._metadata.watch(self._image_changed)
        self._bootstrap()

    def view(self) -> StoreQuorumView | None:
        """Return the state of the key-value store's Raft group as this broker knows it, or None if
        the broker is no member."""
        return None if self.member is None else view_of(self.member.replica, self._engine)

    def _ensure_member(self) -> StoreMember:
        if self.member is not None:
            return self.member
        from metadata.store.member import member_of
        from metadata.store.state.machine import ENTRY_BYTES_MAX, StoreMachine
        from metadata.store.upgrades import OnSupport, Support
        from metadata.store.values import StoreLimits

        def ask_support(on_support: OnSupport) -> None:
            level = 2 if self._metadata.image.feature_level >= STORE_MEMBERS else 1
            on_support(
                Support(
                    level, "the cluster's feature level is too low: run `quorate cluster upgrade`"
                )
            )

        replica = MachineReplica(
            StoreMachine(), eager_commit=True, command_bytes_max=ENTRY_BYTES_MAX
        )
        limits = StoreLimits(
            history_revisions=self._settings.integer("store.history.revisions"),
            quota_bytes=self._settings.integer("store.quota.bytes"),
            transaction_keys=self._settings.integer("store.max.transaction.keys"),
            watches=self._settings.integer("store.max.watches"),
            pending_bytes=self._settings.integer("store.max.pending.bytes"),
        )
        parts = self._engine, self._rpc, replica, self._properties, limits
        member = self.member = member_of(*parts, fixed=FIXED, ask_support=ask_support)
        member.disk_refusal, replica.has_space = self._disk.refusal, self._disk.takes_command
        if self._properties.format_version >= directory_version(STORE_SKIPS):
            member.writes.skip_after_restore()  # The image may still be old when it leads.
        member.may_skip = lambda: self._metadata.image.feature_level >= STORE_SKIPS
        replica.keep_free(self._disk.upkeep_floor)
        member.membership.address_of = self._address_of
        FollowedVoters(self._engine.reactor, self._rpc, replica, self._metadata, self._is_current)
        return member

    # --- getting a copy

    def _image_changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        if delta.cluster:
            self._bootstrap()

    def _bootstrap(self) -> None:
        image = self._metadata.image
        if self._has_copy or image.cluster is None:
            return
        initial_voters = initial_voters_of(image, self._properties)
        if self._engine.me in initial_voters:
            if image.store_founders:
                self._create(encode_configuration(Configuration(initial_voters)), self._bootstrap)
            elif self._listens:
                self._create(b"", self._bootstrap)  # as earlier releases do
        elif self._listens and image.store_founders == ():
            self._ask_for_initial_voters()
        elif self._listens and image.feature_level < STORE_MEMBERS:
            log.warning("no store on this broker before `quorate cluster upgrade`")

    def _ask_for_initial_voters(self) -> None:
        def answered(answer: RpcAnswer) -> None:
            self._is_asking = False
            self._later(self._bootstrap)

        if not self._is_asking:
            self._is_asking = True
            self._client.call(BOOTSTRAP_STORE, [], answered, timeout_us=TIMEOUT_US)

    def _invited(self, sender: ReplicaId, invitation: Any, on_answer: OnAnswer) -> None:
        votes, first = invitation
        accepts = votes or self._listens
        if accepts and not self._has_copy:
            self._create(encode_configuration(first), lambda: None)
        if accepts and not self._has_copy:
            on_answer(RpcAnswer(error="UNAVAILABLE", message="the store's files cannot be created"))
        else:
            on_answer(RpcAnswer(accepts))

    def _create(self, creation: bytes, retry: Callable[[], None]) -> None:
        """Create this broker's replica of the key-value store, and start it when its creation is
        durable. If its files cannot be created, call `retry` later."""
        initial_voters = first_members(creation, self._properties)
        try:
            created = open_log(self._fs, STATE_DIRECTORIES[STORE_GROUP], None, initial_voters)
        except OSError as error:
            log.warning("cannot create the store's files yet", error=str(error))
            self._later(retry)
            return
        self._has_copy = True
        replica = self._ensure_member().replica
        replica.adopt(created)
        self._engine.wal.stage_create(STORE_GROUP, creation)

        def start() -> None:
            log.info("this broker has a copy of the store now")
            replica.start(self._engine, STORE_GROUP, NO_HARD_STATE)
            self.is_open = True
            self.on_open()

        self._engine.after_durable(start)

    def _later(self, callback: Callable[[], None]) -> None:
        reactor = self._engine.reactor
        reactor.call_at(reactor.now_us() + RETRY_US, callback)
