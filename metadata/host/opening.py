"""Opens a store, and runs its member in this process during an `async with` block."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path

import trio

from metadata.host.background import background
from metadata.host.blocks import async_block, require_trio
from metadata.host.bootstrap import ensure_bootstrapped
from metadata.host.client_connections import StoreConnections, guests_of
from metadata.host.member import LocalStore
from metadata.host.peers import StorePeers, checked_moves
from metadata.host.protection import Protection
from metadata.rpc import Rpc
from metadata.store import arguments
from metadata.store.level_marker import StoreLevelMarker
from metadata.store.member import StoreLimits, StoreMember, checked_limits, member_of
from metadata.store.membership import check_address
from metadata.store.state.machine import ENTRY_BYTES_MAX, GROUP, ReplicatedObjects, StoreMachine
from metadata.store.state.members import ListedMember
from metadata.store.tls import Tls
from raftlog.addresses import is_loopback, split
from raftlog.boundary import PeriodicTask
from raftlog.engine import Engine, MachineReplica
from raftlog.errors import CorruptLog, Misconfigured
from raftlog.host import Complaints, RaftHost
from raftlog.host.heap import Heap
from raftlog.host.reactor import Wake
from raftlog.logs import get_logger

log = get_logger()

TIMEOUT_S = 10.0
OPEN_PORT = (
    "whoever reaches the port of the members can act as one. Give the members TLS, or a secret "
    "that clients lack (peer_secret, QUORATE_META_PEER_SECRET)"
)


class _Opened:
    """Adds a store's member, and its service for clients, to the Raft engine of a host."""

    def __init__(
        self,
        host: RaftHost,
        peers: StorePeers,
        limits: StoreLimits,
        protection: Protection,
        objects: ReplicatedObjects | None,
        is_local: bool,
    ) -> None:
        """`is_local` says that the member's port is on the loopback interface."""
        self._is_open = not (is_local or protection.keeps_clients_out)
        self._host = host
        self._peers = peers
        self._protection = protection
        self._limits = limits
        machine = StoreMachine(objects)
        machine.on_allocated = Heap().tidy
        self._replica = MachineReplica(machine, command_bytes_max=ENTRY_BYTES_MAX)
        self._marker = StoreLevelMarker(peers.fs)
        self._replica.before_command = self._marker.before_command
        self._replica.before_snapshot = self._marker.before_snapshot
        host.add_replica(GROUP, self._replica)
        self.member: StoreMember
        self.connections: StoreConnections
        host.on_engine = self._begin

    def _begin(self, engine: Engine) -> None:
        reactor, me = engine.reactor, self._host.me
        rpc = Rpc(reactor, me, engine.send_app_frame, partial(engine.send_app_frame, wait=True))
        engine.on_app_frame = rpc.receive
        engine.on_peer_lost = lambda peer: rpc.disconnected(peer.node)
        properties = self._peers.properties
        self.member = member_of(engine, rpc, self._replica, properties, self._limits)
        self.member.upgrades.on_raised = self._marker.applied
        self._addresses = PeriodicTask(
            reactor, "store addresses", lambda: self._peers.changed(*self._present)
        )
        self.member.membership.on_present = self._use_addresses
        mesh = self._host.mesh
        assert mesh is not None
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
) -> AsyncIterator[LocalStore]:
    """Run a member of a store during an `async with` block.

    The member keeps its data in `directory`, and is reached at `address`. `peers` are the addresses
    of all members, and must be the same for each of them. `timeout` limits each call, in seconds.

    The first start waits, without a timeout, until all members have been started, and creates the
    store with them. A member that was added later (`Store.add_member`) joins the existing store.
    Raises MemberLost, NotAMember, Removed and Misconfigured.

    - With a `secret`, members and clients authenticate each other when they connect. With a
      `peer_secret`, members use that one among themselves. Only `tls` encrypts the traffic.
    - `alternate_secret` and `alternate_peer_secret` are accepted too, while a secret is rotated.
    - `listen` is the address to bind, if `address` is not one of this machine (containers, NAT).
    - With `sync=False`, writes do not wait for the disk, so a power loss may lose acknowledged
      ones.
    - `moved` maps old addresses to new ones, for a start after a majority of the members has moved.
    - `objects` is for `quorate.store.syncobj`.
    """
    require_trio("open")
    directory = Path(arguments.path("directory", directory)).absolute()  # noqa: ASYNC240
    peers = arguments.listed("peers", peers, str, "addresses")
    for each in (address, *peers):
        check_address(each)
    where = split(arguments.text_option("listen", listen) or address)
    timeout, limits = arguments.checked_timeout(timeout), checked_limits(limits)
    sync, moved = arguments.flag("sync", sync), checked_moves(moved)
    if objects is not None and not hasattr(objects, "captured"):
        raise arguments.wrong_type("objects", "the table of `quorate.store.syncobj`", objects)
    protection = Protection.of_member(secret, peer_secret, tls)
    protection.accept_also(alternate_secret, alternate_peer_secret)
    if tls is not None and not tls.trusted_ca_file and {*peers} - {address}:
        raise Misconfigured("members with TLS verify each other: give trusted_ca_file")
    await ensure_bootstrapped(directory, address, peers, protection, where)
    peer_tls = protection if tls else None
    host = RaftHost(
        directory,
        listen=where,
        secret=protection.peer_secret,
        sync=sync,
        tls=peer_tls,
        alternate_secret=protection.alternate_peer_secret,
    )
    others = StorePeers(host.fs, host, address, moved)
    opened = _Opened(host, others, limits, protection, objects, is_loopback(where[0]))

    async def begin(nursery: trio.Nursery) -> None:
        await nursery.start(host.run)
        nursery.start_soon(opened.until_offline)
        nursery.start_soon(protection.follow_files)
        nursery.start_soon(others.until_removed, opened.member, opened.connections)

    store: LocalStore | None = None
    async with background(begin, lambda error: store.fail(error) if store else None) as nursery:
        store = LocalStore(opened.member, opened.member.reactor, nursery, timeout, host, protection)
        try:
            await others.check_address(peers, opened.connections, store._write)
            others.warn_of_non_members(peers)
            nursery.start_soon(others.warn_if_moved, opened.member)
            nursery.start_soon(others.record_move, opened.member, store._write)
            yield store
        finally:
            store.end()


open = open_store  # its public name, `metadata.open`
