"""Opens a store, and runs its member in this process during an `async with` block."""

import os
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from math import inf
from pathlib import Path
from typing import NoReturn

import trio

from metadata.rpc import Rpc
from metadata.store import arguments
from metadata.store.errors import Closed
from metadata.store.host import full_disk
from metadata.store.host.background import background
from metadata.store.host.blocks import async_block, require_trio
from metadata.store.host.bootstrap import ensure_bootstrapped
from metadata.store.host.certificate_rule import MEMBER_ADVICE, CertificateRule
from metadata.store.host.client_connections import StoreConnections
from metadata.store.host.guest_service import guests_of
from metadata.store.host.member import LocalStore
from metadata.store.host.on_failure import on_trio
from metadata.store.host.peers import StorePeers, checked_moves
from metadata.store.host.protection import Protection
from metadata.store.host.salvage import refuse_interrupted_write
from metadata.store.level_marker import StoreLevelMarker
from metadata.store.member import StoreMember, checked_limits, member_of
from metadata.store.member_checks import check_address
from metadata.store.state.machine import ENTRY_BYTES_MAX, GROUP, ReplicatedObjects, StoreMachine
from metadata.store.state.members import ListedMember
from metadata.store.tls import Tls
from metadata.store.values import StoreLimits
from raftlog import free_ports
from raftlog.addresses import is_loopback, join, split
from raftlog.backoff import Backoff
from raftlog.boundary import PeriodicTask
from raftlog.disk.properties import DirectoryLock
from raftlog.engine import Engine, MachineReplica
from raftlog.engine.state_machine import SNAPSHOT_BYTES
from raftlog.errors import CorruptLog, Misconfigured
from raftlog.host import Complaints, RaftHost
from raftlog.host.forks import keep_from_children
from raftlog.host.heap import Heap
from raftlog.host.reactor import Wake
from raftlog.host.service import WAL_SEGMENT_BYTES
from raftlog.logs import get_logger

log = get_logger()

TIMEOUT_S = 10.0
FILE_STEP_BYTES = 4 * 1024 * 1024
OPEN_PORT = (
    "whoever reaches the port of the members can act as one. Give the members TLS, or a secret "
    "that clients lack (peer_secret, QUORATE_META_PEER_SECRET)"
)


def _file_bytes(share_of_quota: int, usual: int) -> int:
    """Return a size for the member's logs that suits its quota.

    With the usual sizes, the logs of a small store can fill a disk of several times its quota, so
    that neither a snapshot nor a recovery finds the space to shorten them.
    """
    return min(usual, max(1, share_of_quota // FILE_STEP_BYTES) * FILE_STEP_BYTES)


class _Opened:
    """Adds a store's member, and its service for clients, to the Raft engine of a host."""

    def __init__(
        self,
        host: RaftHost,
        peers: StorePeers,
        limits: StoreLimits,
        protection: Protection,
        objects: ReplicatedObjects | None,
        listen: tuple[str, int],
    ) -> None:
        is_local = is_loopback(listen[0])
        self._is_open = not (is_local or protection.keeps_clients_out)
        self.host = host
        self.peers = peers
        self._protection = protection
        self._limits = limits
        machine = StoreMachine(objects)
        machine.on_allocated = Heap().tidy
        self._listen, self._has_only_tls = listen, protection.has_only_tls and not is_local
        self._replica = MachineReplica(
            machine,
            command_bytes_max=ENTRY_BYTES_MAX,
            snapshot_bytes=_file_bytes(limits.quota_bytes // 2, SNAPSHOT_BYTES),
        )
        self._marker = StoreLevelMarker(peers.fs)
        self._replica.before_command = self._marker.before_command
        self._replica.before_snapshot = self._marker.before_snapshot
        host.add_replica(GROUP, self._replica)
        self.member: StoreMember
        self.connections: StoreConnections
        host.on_engine = self._begin

    def _begin(self, engine: Engine) -> None:
        reactor, me = engine.reactor, self.host.me
        rpc = Rpc(reactor, me, engine.send_app_frame, partial(engine.send_app_frame, wait=True))
        engine.on_app_frame = rpc.receive
        engine.on_peer_lost = lambda peer: rpc.disconnected(peer.node)
        properties = self.peers.properties
        self.member = member_of(engine, rpc, self._replica, properties, self._limits)
        self.member.upgrades.on_raised = self._marker.applied
        self._addresses = PeriodicTask(
            reactor, "store addresses", lambda: self.peers.changed(*self._present)
        )
        self.member.membership.on_present = self._use_addresses
        mesh = self.host.mesh
        assert mesh is not None
        mesh.accepts_plain = self._protection.has_derived_certificate
        if self._has_only_tls and (tls := self._protection.accepting):
            self._protection.certificate_rule = CertificateRule(
                tls, self.member.machine.auth, join(*self._listen), MEMBER_ADVICE
            )
        guests = mesh.guests = guests_of(
            self.member, properties.cluster_id, mesh.run_pass, Complaints(reactor), self._protection
        )
        self.connections = guests.connections
        if self._is_open:
            self.member.open_port = OPEN_PORT
            self.member.machine.auth.on_changed.append(self._warn_if_enabled)

    def _use_addresses(self, members: tuple[ListedMember, ...], last: int) -> None:
        self._present = members, last
        self._addresses.run()

    def _warn_if_enabled(self) -> None:
        if self._is_open and self.member.machine.auth.enabled:
            self._is_open = False
            log.error("authentication is enabled, but can be bypassed", reason=OPEN_PORT)

    async def until_offline(self) -> None:
        """Wait until the member's files are found to be damaged, and then raise CorruptLog."""
        woken = Wake()
        self._replica.watch_leadership(lambda state: woken.set())
        while not self._replica.offline_reason:
            await woken.wait()
        await trio.lowlevel.checkpoint()  # a host that ends has a reason of its own
        raise CorruptLog(self._replica.offline_reason)


@dataclass
class _Supervisor:
    """Runs a store's member, and replaces it with a new one after a full disk has stopped it."""

    prepare: Callable[[], _Opened]
    peers: Sequence[str]
    listen: tuple[str, int]
    protection: Protection
    timeout_s: float
    may_reopen: bool
    store: LocalStore | None = None
    """None until the first start has succeeded."""
    _opened_at: float = inf
    """When the current member began to serve; infinite during its recovery."""

    async def run(self, nursery: trio.Nursery, *, task_status: trio.TaskStatus[None]) -> None:
        """Hold the directory's lock and run members, until one fails for another reason."""
        opened, backoff = self.prepare(), Backoff(full_disk.CHECK_S, full_disk.PAUSE_MAX_S)
        own_certificates = len(self.protection.followed)
        with keep_from_children(DirectoryLock(opened.host.fs.root)) as lock:
            while True:
                fs = opened.host.fs
                self._opened_at = inf
                try:
                    await self._run_member(opened, nursery, task_status.started)
                except Exception as error:
                    reason = full_disk.lack_of_space(error, fs)
                    if reason:
                        full_disk.remove_unfinished_snapshots(fs)
                    if self.store is None:
                        await refuse_interrupted_write(error, fs.root, opened.peers.is_syncobj)
                    if not (reason and self.may_reopen and self.store):
                        raise
                    if reason != self.store._calls.outage:  # The log may be on the same disk.
                        log.error("the member has stopped", reason=reason, directory=str(fs.root))
                    self.store._calls.suspend(reason)
                fs.opened.close()
                del self.protection.followed[own_certificates:]  # those of the etcd ports
                if trio.current_time() - self._opened_at > full_disk.PAUSE_MAX_S:
                    backoff.reset()
                async with trio.open_nursery() as port:
                    port.start_soon(full_disk.refuse_clients, self.listen, self.protection, reason)
                    await full_disk.pause(fs, lock, backoff.next())
                    port.cancel_scope.cancel()
                self.store._forget_keys()
                opened = self.prepare()

    async def _run_member(
        self, opened: _Opened, nursery: trio.Nursery, on_first_start: Callable[[], None]
    ) -> NoReturn:
        host, others = opened.host, opened.peers
        async with trio.open_nursery() as tasks:
            await tasks.start(host._run_locked)
            member = opened.member
            tasks.start_soon(opened.until_offline)
            tasks.start_soon(self.protection.follow_files)
            tasks.start_soon(others.until_removed, member, opened.connections)
            store = self.store or LocalStore(
                member, member.reactor, nursery, self.timeout_s, host, self.protection
            )
            await store._attach(member, host, tasks)
            self._opened_at = trio.current_time()
            if self.store is None:
                await others.check_address(self.peers, opened.connections, store._write)
                others.warn_of_non_members(self.peers)
                self.store = store
                on_first_start()
            else:
                log.warning("the member has opened again", directory=str(host.fs.root))
            tasks.start_soon(others.warn_if_moved, member)
            tasks.start_soon(others.record_move, member, store._write)
        raise AssertionError("a member's tasks only end by failing")

    def fail(self, error: Closed) -> None:
        if self.store is not None:
            self.store.fail(error)


@async_block
@asynccontextmanager
async def open_store(
    directory: str | os.PathLike[str],
    address: str,
    peers: Sequence[str] = (),
    *,
    timeout: float = TIMEOUT_S,
    limits: StoreLimits | None = None,
    secret: str = "",
    listen: str = "",
    sync: bool = True,
    objects: ReplicatedObjects | None = None,
    tls: Tls | None = None,
    peer_secret: str = "",
    moved: Mapping[str, str] | None = None,
    alternate_secret: str = "",
    alternate_peer_secret: str = "",
    on_failure: Callable[[Closed], object] | None = None,
    secret_optional: bool = False,
    peer_secret_optional: bool = False,
    unsafe_open: bool = False,
) -> AsyncIterator[LocalStore]:
    """Run a member of a store during an `async with` block.

    The member keeps its data in `directory`, and is reached at `address`. `peers` are the other
    members' addresses, with or without this one's. Those who create a store together must list the
    same members; one that is added later lists the current ones. `timeout` limits each call, in
    seconds. A single member may have port 0 for any free port, which `Store.members` then shows.

    The first start waits, without a timeout, until all members have been started, and creates the
    store with them. A member that was added later (`Store.add_member`) joins the existing store.
    Raises MemberLost, NotAMember, Removed and Misconfigured.

    - With a `secret`, members and clients authenticate each other when they connect. With a
      `peer_secret`, members use that one among themselves. Only `tls` encrypts the traffic.
    - `alternate_secret` and `alternate_peer_secret` are accepted too, while a secret is rotated.
    - With `secret_optional` and `peer_secret_optional`, those who have no such secret are accepted
      too, while a running store gets its first one.
    - A member that does not listen on loopback needs `secret` or `tls`. With `tls` alone, it
      refuses clients that have no certificate, until authentication is enabled. With `unsafe_open`,
      it and its port for etcd's API need none of these, and serve everybody who reaches them.
    - `listen` is the address to bind, if `address` is not one of this machine (containers, NAT).
    - With `sync=False`, writes do not wait for the disk, so a power loss may lose acknowledged
      ones.
    - `moved` maps old addresses to new ones, for a start after a majority of the members has moved.
    - `on_failure` is called with the error if the member ends for good, so that a server can exit.
      A write to a full disk is no such end: the member opens again when there is space. A plain
      function runs in the store's thread. An `async def` runs on the caller's event loop, and the
      block waits up to 5 s for it at its end; `quorate.store.blocking` refuses it. `sys.exit` in
      the callback ends the program. With `quorate.store.blocking`, the program gets 5 s to end by
      itself, with its own exit code, and is then ended without cleanup, as by `os._exit`.
    - `objects` is for `quorate.store.syncobj`, whose members also encrypt with their `secret`.
    """
    require_trio("open")
    directory = Path(arguments.path("directory", directory)).absolute()  # noqa: ASYNC240
    peers = arguments.listed("peers", peers, str, "addresses")
    if str(address).endswith(":0"):
        if listen or {*peers} - {address}:
            raise Misconfigured("port 0 is only for a single member, without `peers` and `listen`")
        address, peers = join(split(address, to_bind=True)[0], free_ports.pick(1)[0]), []
    for each in (address, *peers):
        check_address(each)
    where = split(arguments.text_option("listen", listen) or address)
    timeout, limits = arguments.checked_timeout(timeout), checked_limits(limits)
    sync, moved = arguments.flag("sync", sync), checked_moves(moved)
    if objects is not None and not hasattr(objects, "captured"):
        raise arguments.wrong_type("objects", "the table of `quorate.store.syncobj`", objects)
    if not (on_failure is None or callable(on_failure)):
        raise arguments.wrong_type("on_failure", "a function", on_failure)
    protection = Protection.of_member(secret, peer_secret, tls)
    protection.accept_also(alternate_secret, alternate_peer_secret)
    protection.make_optional(secret_optional, peer_secret_optional)
    protection.unsafe_open = arguments.flag("unsafe_open", unsafe_open)
    has_secrets = protection.secret.strip() and protection.peer_secret.strip()
    if not (has_secrets or tls or unsafe_open or is_loopback(where[0])):
        is_blank = protection.secret.isspace() or protection.peer_secret.isspace()
        blank = " A secret of only white space does not count." if is_blank else ""
        raise Misconfigured(
            f"refusing to listen on {join(*where)} without protection: pass secret= "
            f"(QUORATE_META_SECRET) or tls=.{blank} docs/embed/security.md has the other ways"
        )
    if objects is not None and secret and tls is None:
        await protection.derive_certificate()
    if protection.accepting is not None:
        protection.accepting.advertised_hosts = [split(address)[0]]
    if tls is not None and not tls.trusted_ca_file and {*peers} - {address}:
        raise Misconfigured("members with TLS verify each other: give trusted_ca_file")
    checksums = {} if objects is None else objects.initial_checksums()
    await ensure_bootstrapped(directory, address, peers, protection, where, checksums)

    def prepare() -> _Opened:
        host = RaftHost(
            directory,
            listen=where,
            wal_part_bytes=_file_bytes(limits.quota_bytes // 4, WAL_SEGMENT_BYTES),
            secret=protection.peer_secret,
            sync=sync,
            tls=protection if protection.accepting else None,
            alternate_secret=protection.alternate_peer_secret,
            secret_optional=protection.peer_secret_optional,
            unsafe_open=unsafe_open,
        )
        others = StorePeers(host.fs, host, address, moved, is_syncobj=objects is not None)
        return _Opened(host, others, limits, protection, objects, where)

    # A recovery would apply the log for a second time to the program's own objects.
    supervisor = _Supervisor(prepare, peers, where, protection, timeout, may_reopen=objects is None)
    async with (
        on_trio(on_failure) as tell_program,
        background(lambda nursery: nursery.start(supervisor.run, nursery), supervisor.fail),
    ):
        store = supervisor.store
        assert store is not None
        store._on_failure = tell_program
        try:
            yield store
        finally:
            store.end()


open = open_store  # its public name, `metadata.open`
