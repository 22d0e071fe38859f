"""The store behind the parsers, and a connection to its etcd API."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from functools import cache
from hashlib import sha256
from unittest.mock import Mock, patch

from metadata.store.auth import changes, passwords
from metadata.store.auth.changes import AddToken, ChangeAuth
from metadata.store.etcd.gateway.connection import GatewayConnection
from metadata.store.etcd.grpc.connection import GrpcConnection
from metadata.store.host.etcd import api_of
from metadata.store.host.peers import StorePeers
from metadata.store.member import StoreMember
from metadata.store.metrics import collector
from metadata.store.operations import Delete, Grant, Put
from metadata.store.state.feature_levels import LEVEL_MAX
from metadata.store.state.untrusted import restored
from raftlog.addresses import is_address
from raftlog.types import Buffer
from tests.kits.store.virtual import VirtualStore

AUTH, BYTEWISE, LATE_READER = 1, 2, 4
"""Options of an input."""
LEASE = 7
PASSWORD = b"secret"
TOKENS = ("root.1", "ann.1", "root.99", "")
"""Of root, of a user with permissions on some keys, from a member that is ahead, and none."""
STEP_S = 0.02
OUTPUT_BYTES_MAX = 64 * 1024 * 1024


@cache
def password_hash() -> bytes:
    with patch.object(passwords, "COST", 4):
        return passwords.hash_password(PASSWORD)


@contextmanager
def running(options: int, nodes: int = 1) -> Iterator[VirtualStore]:
    """A store with keys, history and a lease. Its clients must leave nothing behind, and nothing
    that keeps it from being saved, loaded and started again. Its boundary contains nothing."""
    store = VirtualStore(1, nodes=nodes)
    member = _hosted(store)
    store.run_until(lambda: member.machine.level == LEVEL_MAX)
    writes = [
        Grant(LEASE, 60),
        Put(b"a", b"1"),
        Put(b"b", b"2", LEASE),
        Put(b"c", b""),
        Delete(b"c"),
    ]
    asked = [store.ask(1, each) for each in writes + (_users() if options & AUTH else [])]
    store.run_until(lambda: asked[-1].ended)
    assert not any(each.error for each in asked)
    for name, account in member.machine.auth.users.items():
        digest, now_ms = sha256(name.encode()).digest(), member.reactor.wall_ms()
        store.do(1, AddToken(digest, name, account.generation, now_ms))
    with patch.object(passwords, "COST", 4):
        yield store
        store.service.run(STEP_S)
        store.service.run_until(lambda: not len(member.pending) and not len(member.watchers), 40)
    _check_state(member)
    store.service.nodes[1].kill()
    store.start(1)
    again = _hosted(store)
    if len(member.replica.group.node.configuration.voters) == nodes:
        store.run_until(lambda: again.replica.applied >= member.replica.applied)
        assert again.machine.keys.revision >= member.machine.keys.revision


def _hosted(store: VirtualStore) -> StoreMember:
    """The first member, with what its host does for the list of members. Nothing is dialled."""
    member, disk = store.members[1], store.service.nodes[1].disk
    host = Mock(me=member.me, properties=Mock(voters=()))
    member.membership.on_present = StorePeers(disk, host, "member:1").changed
    return member


def _check_state(member: StoreMember) -> None:
    assert all(is_address(each.address) for each in member.membership.listed)
    assert collector.page(member, "fuzz")
    saved = b"".join(member.machine.snapshot())
    assert b"".join(restored(saved).snapshot()) == saved


def _users() -> list[ChangeAuth]:
    return [
        *[ChangeAuth(changes.ADD_USER, name, password=password_hash()) for name in ("root", "ann")],
        ChangeAuth(changes.ADD_ROLE, role="some"),
        ChangeAuth(changes.GRANT_PERMISSION, role="some", key=b"a", end=b"c", access=2),
        ChangeAuth(changes.GRANT_ROLE, "ann", "some"),
        ChangeAuth(changes.GRANT_ROLE, "root", "root"),
        ChangeAuth(changes.ENABLE),
    ]


def converse(options: int, reads: Iterable[bytes], *, grpc: bool) -> bytes:
    """Deliver bytes to etcd's API, with time between the reads; returns all that came back."""
    with running(options) as store:
        member = store.members[1]
        api, output, closed, taken = api_of(member, "fuzz", "http://member:2379"), [], [], 0

        def write(buffers: list[Buffer]) -> None:
            output.extend(map(bytes, buffers))
            if not options & LATE_READER:
                member.reactor.call_soon(take)

        def take() -> None:
            nonlocal taken
            before, taken = taken, sum(map(len, output))
            assert taken < OUTPUT_BYTES_MAX
            if taken > before and not closed:
                connection.sent(taken - before)

        ways = write, member.reactor.call_soon, lambda: closed.append(True)
        connection = (
            GrpcConnection(api.paths, *ways)
            if grpc
            else GatewayConnection(api.routes, api.pages, *ways, api.probes)
        )
        rest = b""
        for read in reads:
            size = 1 + len(read) // 200 if options & BYTEWISE else max(1, len(read))
            for start in range(0, len(read), size):
                if not closed:
                    rest += read[start : start + size]
                    rest = rest[connection.receive(memoryview(rest))[0] :]
            store.service.run(STEP_S)
        take()
        store.service.run(STEP_S)
        closed.append(True)
        connection.lost()
    return b"".join(output)
