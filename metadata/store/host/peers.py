"""Tracks the addresses of a store's members, and notices when this one was moved or removed."""

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from typing import Final

import trio

from metadata.input.text import hint
from metadata.store.arguments import InvalidOption, wrong_type
from metadata.store.bootstrap import INTRODUCE, INTRODUCTION, IS_NEEDED, Bootstrapped, New
from metadata.store.errors import Removed, StoreError
from metadata.store.host.client_connections import StoreConnections, ask_once
from metadata.store.member import StoreMember
from metadata.store.member_checks import check_address
from metadata.store.operations import Operation, UpdateMember
from metadata.store.state.members import ListedMember
from raftlog.addresses import is_address, normal, split
from raftlog.disk.peer_addresses import read_addresses, update_addresses
from raftlog.disk.properties import Properties, Voter
from raftlog.errors import Misconfigured
from raftlog.host import RaftHost
from raftlog.host.reactor import Wake
from raftlog.logs import get_logger
from raftlog.seams import FileSystem

log = get_logger()

PATIENCE_S: Final = 2.0
"""After this long without a leader, a member asks the others whether it was removed."""
RECORD_RETRY_S: Final = 5.0

Write = Callable[[Operation], Awaitable[object]]


def usable_addresses(members: Iterable[ListedMember], known: Mapping[int, str]) -> dict[int, str]:
    """Return the members' addresses by node id.

    Earlier releases could list a text that is not an address. Such a member keeps its address from
    `known`, or is left out.
    """
    found = {}
    for node, _, address in members:
        if is_address(address):
            found[node] = address
            continue
        cure = hint("quorate meta member update", address, "HOST:PORT")
        log.warning("a member's address is invalid: correct it, or remove the member", run=cure)
        if node in known:
            found[node] = known[node]
    return found


def checked_moves(given: object) -> dict[str, str]:
    """Validate the option `moved`, which maps old addresses to new ones. Raises TypeError and
    Misconfigured."""
    if not isinstance(given, Mapping | None):
        raise wrong_type("moved", "a dict of new addresses by old ones", given)
    pairs = [(normal(old), normal(new)) for old, new in (given or {}).items()]
    for _, new in pairs:
        check_address(new)
    moves = {old: new for old, new in pairs if old != new}
    if len({*moves, *moves.values()}) < 2 * len(moves):
        raise InvalidOption(
            "each member has to move to an address of its own, which no member had before: to "
            "exchange addresses, move twice"
        )
    return moves


class StorePeers:
    """Keeps the other members' addresses up to date, in the host and on disk."""

    def __init__(
        self,
        fs: FileSystem,
        host: RaftHost,
        address: str,
        moved: Mapping[str, str] | None = None,
        *,
        is_syncobj: bool = False,
    ) -> None:
        """Load the members' last known addresses from the data directory. `address` is this
        member's own address, and `moved` maps old addresses to new ones for members that have moved
        (validated by `checked_moves`). With `is_syncobj`, messages name the calls of a SyncObj."""
        self.is_syncobj = is_syncobj
        self._add = "addNodeToCluster" if is_syncobj else "add_member"
        self._moved = moved or {}
        self._address = normal(address)
        self._changed = Wake()
        self.fs = fs
        self._host = host
        self._addresses = {v.node_id: v.address for v in host.properties.voters}
        self._set(read_addresses(fs) or self._addresses)
        self._was_listed_at = self._listed_at

    def _set(self, addresses: Mapping[int, str]) -> None:
        for node in self._addresses.keys() - addresses.keys():
            self._host.forget_peer(node)
        self._addresses = {node: self._moved.get(each, each) for node, each in addresses.items()}
        self._host.set_peers({node: split(each) for node, each in self._addresses.items()})

    def changed(self, members: tuple[ListedMember, ...], last: int) -> None:
        """Update and save the members' addresses after the replicated list of members has changed.
        `last` is the highest node id that this list has assigned.

        Known addresses of higher node ids are kept, because this member may not have applied the
        log entries that added those members yet.
        """
        later = {node: address for node, address in self._addresses.items() if node > last}
        self._set(usable_addresses(members, self._addresses) | later)
        update_addresses(self.fs, self._addresses)
        self._changed.set()

    @property
    def properties(self) -> Properties:
        """Return the directory's properties, with the initial voters' last known addresses."""
        known, properties = self._addresses, self._host.properties
        moved = [Voter(*v[:2], *split(known.get(v.node_id, v.address))) for v in properties.voters]
        return properties._replace(voters=tuple(moved))

    @property
    def _listed_at(self) -> str:
        return self._addresses.get(self._host.me.node, self._address)

    def warn_of_non_members(self, peers: Sequence[str]) -> None:
        """Warn of `peers` that are not members. That is not an error, because the list may predate
        a removal, or be newer than this directory."""
        known = {self._address, *self._addresses.values(), *self._moved}
        if unknown := {*map(normal, peers)} - known:
            log.warning(
                "this directory's store exists already, and these peers are not known as its "
                "members: they share no keys or locks with it unless they have been added",
                add_with=self._add,
                peers=sorted(unknown),
                members=sorted(self._addresses.values()),
            )

    async def check_address(
        self,
        peers: Sequence[str],
        connections: StoreConnections,
        write: Write,
    ) -> None:
        """Raise Misconfigured if this member was opened at an address where the others do not look
        for it. If it is the store's only member, record the new address instead."""
        me, listed_at = self._host.me, self._was_listed_at
        if listed_at == self._address:
            return
        if len(self._addresses) == 1:
            await write(UpdateMember(me.node, self._address))
            log.warning("the store's only member has moved", was=listed_at, now=self._address)
            return
        others = {*self._addresses.values(), *map(normal, peers)} - {listed_at, self._address}
        async with trio.open_nursery() as nursery:
            for other in sorted(others):
                nursery.start_soon(self._ask_whether_moved, other, connections)
        if self._was_listed_at != self._address:
            wrong = f"this is the directory of the member at {listed_at}, not {self._address}"
            if self.is_syncobj:
                raise Misconfigured(
                    f"{wrong}. To move it, call `removeNodeFromCluster` and `addNodeToCluster` at "
                    "a running member, and start this one with an empty directory. To only bind "
                    "another address, use `bindAddress`"
                )
            raise Misconfigured(
                f"{wrong}. To move it, first call `update_member` "
                f"({hint('quorate meta member update', listed_at, self._address)}) "
                "at a running member. If a majority has moved, open each with `moved` (--moved). "
                "To only bind another address, use `listen`"
            )

    async def _ask_whether_moved(self, other: str, connections: StoreConnections) -> None:
        """Ask another member whether this member's address was changed while it was stopped."""
        me = self._host.me
        mine = INTRODUCTION.pack(New("", me.directory, ()))  # with an address, it might join there
        store = (await ask_once(connections, other, INTRODUCE, mine, INTRODUCTION)).value
        if type(store) is Bootstrapped and ListedMember(*me, self._address) in store.members:
            self._was_listed_at = self._address
            self.changed(store.members, max(member.node for member in store.members))

    async def record_move(self, member: StoreMember, write: Write) -> None:
        """Record this member's new address from the option `moved` in the store, as soon as there
        is a majority."""
        former = [old for old, new in self._moved.items() if new == self._address]
        while former:
            current = trio.Event()
            member.reads.confirm(current.set)
            await current.wait()
            if ListedMember(*member.me, former[0]) not in member.membership.listed:
                return
            try:
                await write(UpdateMember(member.me.node, self._address))
            except StoreError as error:
                log.warning("this member's new address is not recorded yet", reason=str(error))
                await trio.sleep(RECORD_RETRY_S)
            else:
                log.info("this member has moved", was=former[0], now=self._address)

    async def warn_if_moved(self, member: StoreMember) -> None:
        """Log a warning whenever the store lists this member at another address than the one where
        it runs."""
        while True:
            await self._changed.wait()
            if self._listed_at != self._address:
                current = trio.Event()  # old entries, applied late, have old addresses
                member.reads.confirm(current.set)
                await current.wait()
            if self._listed_at != self._address:
                text = "this member's address was changed: restart it at the new one"
                log.warning(text, runs_at=self._address, new=self._listed_at)

    async def until_removed(self, member: StoreMember, connections: StoreConnections) -> None:
        """Run until this member learns that it was removed, and then raise Removed. It asks the
        others, because the removal may have happened while it was offline."""
        woken, membership = Wake(), member.membership
        membership.on_doubt = woken.set
        while True:
            while not membership.in_doubt():
                await woken.wait()
            await trio.sleep(PATIENCE_S)
            if membership.in_doubt() and not await self._is_needed(member, connections):
                raise Removed(
                    "this member was removed from the store, or replaced. To add it again, call "
                    f"`{self._add}` at another member, and start this one with an empty directory"
                )

    async def _is_needed(self, member: StoreMember, connections: StoreConnections) -> bool:
        """Return False if another member answers that this one was removed, and True otherwise."""
        for node, address in list(self._addresses.items()):
            if node != member.me.node:
                try:
                    answer = await ask_once(connections, address, IS_NEEDED, member.me.directory)
                except Exception as error:
                    member.boundary.contain("duty store removal check", error)
                    continue
                if answer.error is None and answer.value is False:
                    return False
        return True
