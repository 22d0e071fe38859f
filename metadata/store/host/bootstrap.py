"""A member's first start: it connects to the others, and creates or joins the store.
`metadata.store.bootstrap` has the rules."""

import os
import socket
from collections.abc import Sequence
from typing import Final
from uuid import uuid4

import trio

from metadata.rpc import UNSUPPORTED, OnAnswer, Rpc, RpcAnswer
from metadata.store.auth.guests import Guest
from metadata.store.bootstrap import (
    COMPARE_INITIAL,
    INITIAL_CHECKSUMS,
    INTRODUCE,
    INTRODUCTION,
    Bootstrapped,
    InitialValuesDiffer,
    Introduction,
    New,
    decide,
    differing,
)
from metadata.store.host.background import background
from metadata.store.host.client_connections import (
    HELLO_S,
    STRANGERS_MAX,
    StoreConnections,
    StoreGuests,
    ask_once,
    serve_connections,
)
from metadata.store.host.peers import usable_addresses
from metadata.store.host.protection import Protection
from raftlog.addresses import normal, split
from raftlog.backoff import Backoff
from raftlog.boundary import Boundary
from raftlog.disk.fs import OsFileSystem, replace_file
from raftlog.disk.known_peers import FORMATTING_BYTES
from raftlog.disk.peer_addresses import write_addresses
from raftlog.disk.properties import (
    DIRECTORY_ID_BYTES,
    DirectoryLock,
    Properties,
    Voter,
    write_properties,
)
from raftlog.disk.properties import FILE_NAME as PROPERTIES
from raftlog.errors import Misconfigured
from raftlog.host.connecting import PATIENCE_MAX
from raftlog.host.forks import keep_from_children
from raftlog.host.limited_log import Complaints
from raftlog.host.peer_listener import listen as listen_on
from raftlog.host.reactor import TrioReactor
from raftlog.logs import get_logger
from raftlog.types import ReplicaId

log = get_logger()

FILE_NAME: Final = "founding"
"""The file in which a new member keeps its directory id until it has joined a store, with the
members' addresses for which that id was generated."""
PAUSE_MIN_S: Final = 0.05
PAUSE_MAX_S: Final = 1.0
"""A new member pauses at most this long between two rounds of introductions."""
PATIENCE_S: Final = 2.0
"""A new member logs a warning after it has waited this long for the others, which may start at
different times."""
REMINDER_S: Final = 30.0
"""The warning about missing members is repeated at this interval."""


async def ensure_bootstrapped(
    directory: str | os.PathLike[str],
    address: str,
    peers: Sequence[str],
    protection: Protection,
    listen: tuple[str, int],
    checksums: dict[str, int],
) -> None:
    """Return once `directory` belongs to a member of a store. There is no timeout.

    `checksums` are the `initial_checksums` of the member's replicated objects. Raises MemberLost,
    NotAMember, InitialValuesDiffer and Misconfigured.
    """
    fs = OsFileSystem(directory)
    if fs.exists(PROPERTIES):
        return
    if fs.exists("wal"):
        raise Misconfigured(f"{directory} has lost its {PROPERTIES}: restore it from a copy")
    with keep_from_children(DirectoryLock(fs.root)):
        addresses = sorted({normal(address), *map(normal, peers)}, key=split)
        me = New(normal(address), _directory_id(fs, addresses), tuple(addresses))
        store = await _NewMember(me, protection, listen, checksums).meet()
        # The properties are what makes this directory a member, so they come after the addresses.
        # If the process crashes before that, it introduces itself again with the id in FILE_NAME.
        write_addresses(fs, usable_addresses(store.members, {}))
        write_properties(fs, _properties(store, me.directory))
        fs.unlink(FILE_NAME)


def _properties(store: Bootstrapped, directory: bytes) -> Properties:
    return Properties(
        store.cluster_id,
        next(member.node for member in store.members if member.directory == directory),
        directory,
        tuple([Voter(node, its, *split(address)) for node, its, address in store.initial_voters]),
        formatting=os.urandom(FORMATTING_BYTES),
    )


def _directory_id(fs: OsFileSystem, addresses: list[str]) -> bytes:
    """Return the stored directory id if it was generated for the same addresses. Otherwise generate
    a new one, and store it durably."""
    text = " ".join(addresses).encode()
    if fs.exists(FILE_NAME):
        file = fs.open(FILE_NAME)
        try:
            known = file.pread(file.size(), 0)
        finally:
            file.close()
        if known[DIRECTORY_ID_BYTES:] == text:
            return known[:DIRECTORY_ID_BYTES]
    drawn = os.urandom(DIRECTORY_ID_BYTES)
    replace_file(fs, FILE_NAME, drawn + text)
    return drawn


class _NewMember:
    """The first start of a member that has no store yet.

    It exchanges its address and directory id with the other configured members, until a store
    exists that it can join.
    """

    def __init__(
        self, me: New, protection: Protection, listen: tuple[str, int], checksums: dict[str, int]
    ) -> None:
        self._checksums = checksums
        self._differing: set[str] = set()
        """The names of the initial values that another new member has otherwise."""
        self._protection = protection
        self._listen = listen
        self._me = me
        self._others = [address for address in me.addresses if address != me.address]
        self._answers: dict[str, Introduction | str] = {}
        """Of the current round of introductions, by address."""
        self._heard: set[bytes] = set()
        """The directory ids of the other new members that have contacted this one."""
        self._news = trio.Event()
        self._members: dict[int, Guest] = {}
        """What the handshake proved about each accepted connection. Only members may use them."""
        self._connections: StoreConnections
        self._guests: StoreGuests

    async def meet(self) -> Bootstrapped:
        """Exchange introductions with the others until there is a store."""
        with await listen_on(*self._listen) as listener:

            async def begin(nursery: trio.Nursery) -> None:
                reactor = TrioReactor()
                await nursery.start(reactor.run)
                nursery.start_soon(self._protection.follow_files)
                self._connections = StoreConnections(reactor.run_pass, self._protection)
                rpc = Rpc(reactor, ReplicaId(0, b""), self._connections.send)
                rpc.serve(INTRODUCE, INTRODUCTION, self._introduce)
                rpc.serve(COMPARE_INITIAL, INITIAL_CHECKSUMS, self._compare)
                self._connections.rpc = rpc
                complaints = Complaints(reactor)
                self._guests = StoreGuests(
                    self._connections,
                    "",
                    self._ended,
                    complaints,
                    self._begun,
                    Boundary(reactor.now_us),
                )
                nursery.start_soon(
                    serve_connections, listener, self._serve, STRANGERS_MAX, complaints
                )

            async with background(begin):
                return await self._ask_until_bootstrapped()

    # --- answering

    async def _serve(self, sock: socket.socket) -> None:
        """Answer one request, with a time limit."""
        with trio.move_on_after(HELLO_S * PATIENCE_MAX):
            # others may be members of the store that connect to this one
            await self._guests.meet(sock, lambda: self._news.set())  # noqa: PLW0108

    def _begun(self, number: int, guest: Guest) -> None:
        self._members[number] = guest

    def _ended(self, number: int) -> None:
        self._members.pop(number, None)

    def _introduce(self, sender: ReplicaId, theirs: Introduction, on_answer: OnAnswer) -> None:
        self._members.get(sender.node, Guest()).check_member()  # absent: dialled from here
        if type(theirs) is New and theirs.directory not in self._heard:
            if len(self._heard) < STRANGERS_MAX:
                self._heard.add(theirs.directory)
                self._news.set()
        on_answer(RpcAnswer(INTRODUCTION.pack(self._me)))

    def _compare(self, sender: ReplicaId, theirs: dict[str, int], on_answer: OnAnswer) -> None:
        self._members.get(sender.node, Guest()).check_member()
        self._differing.update(differing(self._checksums, theirs))
        on_answer(RpcAnswer(self._checksums))

    # --- asking

    async def _ask_until_bootstrapped(self) -> Bootstrapped:
        backoff, remind_at = Backoff(PAUSE_MIN_S, PAUSE_MAX_S), trio.current_time() + PATIENCE_S
        cluster_id = str(uuid4())
        while True:
            self._news = trio.Event()
            self._answers = dict.fromkeys(self._others, "")
            async with trio.open_nursery() as nursery:
                for address in self._others:
                    nursery.start_soon(self._ask, address)
            if self._differing:
                names = ", ".join(sorted(self._differing))
                raise InitialValuesDiffer(f"the members have different initial values of {names}")
            found = decide(self._me, self._answers, cluster_id)
            if type(found) is Bootstrapped:
                return found
            if trio.current_time() > remind_at:
                log.warning("waiting for the store's other members", reasons=found)
                remind_at = trio.current_time() + REMINDER_S
            with trio.move_on_after(backoff.next()):
                await self._news.wait()
                backoff.reset()
                await trio.sleep(PAUSE_MIN_S)  # new introductions may arrive all the time

    async def _ask(self, address: str) -> None:
        mine = INTRODUCTION.pack(self._me)
        answer = await ask_once(self._connections, address, INTRODUCE, mine, INTRODUCTION)
        self._answers[address] = answer.message if answer.error else answer.value
        if (
            self._checksums
            and type(answer.value) is New
            and answer.value.addresses == self._me.addresses
        ):
            theirs = await ask_once(
                self._connections, address, COMPARE_INITIAL, self._checksums, INITIAL_CHECKSUMS
            )
            if theirs.error is None:
                self._differing.update(differing(self._checksums, theirs.value))
            elif theirs.error != UNSUPPORTED:
                self._answers[address] = theirs.message
