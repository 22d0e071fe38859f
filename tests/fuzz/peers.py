"""The port of members: hellos, Raft's messages, calls between members, and those of our clients.

The items are frames without their lengths. Raft's messages reach a state machine that takes any
entry: members trust the content of their leader's log, which is checked before it is proposed.
"""

from contextlib import suppress
from functools import cache, partial
from typing import Any

import cbor2

from metadata import rpc
from metadata.store import lessor, reads, upgrades, writes
from metadata.store import operations as op
from metadata.store.auth import changes
from metadata.store.auth.guests import Guest
from metadata.store.bootstrap import INTRODUCE, INTRODUCTION, IS_NEEDED, New
from metadata.store.etcd import alarms, client_urls
from metadata.store.host import client_connections
from metadata.store.host.etcd import api_of
from metadata.store.service import StoreService
from metadata.store.state.machine import encode_write, with_actor
from raftlog import messages
from raftlog.codec import encode
from raftlog.core.membership import encode_configuration
from raftlog.engine.network import frames, handshake, heartbeats
from raftlog.errors import PeerFault
from raftlog.framing import PREFIX, take_frames
from raftlog.testing import VirtualService
from raftlog.types import Configuration, Entry, EntryKind, LogPosition, ReplicaId, SnapshotMeta
from tests.fuzz import divided, joined
from tests.fuzz.store import AUTH, LEASE, PASSWORD, STEP_S, running

HELLO, TO_FOLLOWER, TO_LEADER, MEMBER, CLIENT_HELLO, CLIENT = range(0, 12, 2)
"""The options, beside AUTH."""
_IDS = tuple([ReplicaId(number, bytes([number]) * 16) for number in (1, 2, 3)])
_MINE = handshake.Hello("fuzz", _IDS[0], 1, handshake.CONTROL, voters=_IDS)
_GUEST = ReplicaId(9, b"")


class _Anything:
    """A state machine that takes all entries and snapshots."""

    def apply(self, command: bytes, position: LogPosition) -> None:
        self.state = command

    def snapshot(self) -> bytes:
        return b"state"

    def restore(self, snapshot: bytes) -> None:
        self.state = snapshot


def run(given: bytes) -> bytes:
    """Returns b"" if the connection is closed for a fault."""
    options, items = divided(given)
    kind = (options & ~AUTH) % (CLIENT + 2)
    with suppress(PeerFault):
        if kind == HELLO:
            handshake.hello_bytes(PREFIX.pack(len(items[0])))
            handshake.check_hello(_MINE, handshake.decode_hello(items[0]), 2 if options else None)
        elif kind == CLIENT_HELLO:
            client_connections.decode_hello(items[0], PASSWORD * (options & AUTH))
        elif kind in (TO_FOLLOWER, TO_LEADER):
            _raft(kind, items)
        else:
            return _calls(kind, options, items)
        return b"accepted"
    return b""


def _deliver(service: VirtualService, items: list[bytes], receive: Any) -> None:
    for item in items:
        take_frames(memoryview(PREFIX.pack(len(item)) + item), receive, rpc.FRAME_BYTES_MAX)
        service.run(STEP_S)


def _raft(kind: int, items: list[bytes]) -> None:
    service = VirtualService(1, lambda: {1: _Anything()})
    leader = service.wait_leader(1)
    leader.propose(1, b"first")
    service.run(STEP_S)
    follower = service.nodes[leader.id.node % 3 + 1]
    sender, receiver = (leader, follower) if kind == TO_FOLLOWER else (follower, leader)
    service.network.isolate(receiver.id.node, service.nodes)
    _deliver(service, items, partial(receiver.engine.receive, sender.id))
    service.run(10 * STEP_S)


def _calls(kind: int, options: int, items: list[bytes]) -> bytes:
    answers: list[Any] = []
    closed: list[int] = []
    with running(options) as store:
        member = store.members[1]
        api_of(member, "fuzz", "http://member:2379")  # it serves calls of members too
        store.service.nodes[1].send = lambda _, buffers, bulk: answers.extend(buffers)
        guests = rpc.Rpc(member.reactor, member.me, lambda _, body: answers.extend(body))
        service = StoreService(member.reactor, guests, member, "fuzz", closed.append)
        service.connected(_GUEST.node, Guest())
        receive = (member.rpc if kind == MEMBER else guests).receive
        with suppress(PeerFault):
            _deliver(store.service, items, partial(receive, _IDS[1] if kind == MEMBER else _GUEST))
            answers.append(b"accepted")
        service.disconnected(_GUEST.node)
        assert not closed
    return b"".join(answers)


def seeds() -> list[bytes]:
    hello = _MINE._replace(replica=_IDS[1], abandoned=_IDS[2:], met=(bytes(16), bytes(16)))
    found = [joined(HELLO, handshake.encode_hello(hello)[4:])]
    found += [joined((TO_FOLLOWER, TO_LEADER)[n % 2], *each) for n, each in enumerate(_messages())]
    greeting = client_connections.encode_hello(nonce=bytes(32), member=False, login=True)
    found.append(joined(CLIENT_HELLO | AUTH, greeting[4:]))
    for each in of_clients():
        found += [joined(CLIENT, *each), joined(CLIENT | AUTH, *AUTHENTICATE, *each)]
    return found + [joined(MEMBER | auth, *each) for each in of_members() for auth in (0, AUTH)]


def _messages() -> list[list[bytes]]:
    """For a follower and for a leader, in turns."""
    members = Configuration(_IDS[:2])
    entries = (
        Entry(3, 1, EntryKind.DATA, 1, 1, b"second"),
        Entry(4, 1, EntryKind.CONFIG, 2, 0, encode_configuration(members)),
    )
    meta = SnapshotMeta(LogPosition(9, 1, 5), members)
    sequences = [
        [messages.AppendRequest(1, 2, 1, 4, entries), messages.Heartbeat(1, 2, 1)],
        [messages.AppendReply(1, False, 2, 1, 1), messages.HeartbeatReply(1, 1, 2)],
        [messages.CommitNotice(1, 2)],
        [messages.TimeoutNow(1), messages.VoteReply(2, True, False)],
        [messages.SnapshotReply(1, 2, 0, True), messages.VoteRequest(2, 2, 1, False, True)],
        [messages.SnapshotChunk(1, meta, 0, b"state", True)],
    ]
    beat = heartbeats.PeerHeartbeat(1, True, 1, 0, [(1, 1)], [2], [(1, 1, 2)])
    own = {
        frames.HEARTBEAT: heartbeats.encode_heartbeat(beat),
        frames.HEARTBEAT_REPLY: heartbeats.encode_reply(1, True, [1]),
        frames.OFFLINE: next(iter(heartbeats.encode_offline({1: "damaged"}))),
    }
    found = [[b"".join(encode(1, each))[4:] for each in sequence] for sequence in sequences]
    return [*found, [frames.header(kind, [body])[4:] + body for kind, body in own.items()]]


def _requests(*calls: tuple[str, Any]) -> list[bytes]:
    return [bytes([rpc.REQUEST]) + cbor2.dumps([1, *call]) for call in calls]


AUTHENTICATE = _requests(("login", ["root", PASSWORD]))


def _writes() -> list[bytes]:
    """In the session that the first one opens."""
    everything, put = op.Range(b"a", b""), op.Put(b"a", b"2", LEASE, True)
    operations = [
        op.Txn((op.Compare(b"a", None, 1, 0, b"1"),), (put, everything), (op.Delete(b"a", b""),)),
        *(op.Grant(8, 5), op.Revoke(LEASE), op.Compact(3), op.AddMember("member:2")),
        *(op.UpdateMember(1, "member:3"), op.RemoveMember(2, True)),
        changes.ChangeAuth(changes.GRANT_PERMISSION, role="some", key=b"x", end=b""),
    ]
    return [
        encode_write(0, 1, 0, op.OpenSession()),
        *map(partial(encode_write, _session(), 1, 0), operations),
    ]


def _session() -> int:
    with running(0) as store:
        return store.members[1].machine.sessions.open(1, "")


@cache
def of_clients() -> list[list[bytes]]:
    opening, *others = [("write", each) for each in _writes()]
    newcomer = INTRODUCTION.pack(New("member:2", bytes(16), ()))
    read = ("read", [list(op.Range(b"a", b"", 1, 3)), None])
    return [
        _requests(("in_parts", None), read, ("part", 1), ("status", 10), ("members", None)),
        _requests(("watch", [1, b"a", b"", 1]), ("changes", 1), ("changes", 1), ("unwatch", 1)),
        _requests(("keep_alive", LEASE), ("leases", 0), ("describe_auth", [1, "ann"])),
        _requests(("snapshot", False), ("snapshot_part", None), ("snapshot", True)),
        _requests((IS_NEEDED, bytes(16)), (INTRODUCE, newcomer)),
        *[_requests(opening, each) for each in others],
    ]


@cache
def of_members() -> list[list[bytes]]:
    opening, *others = _writes()
    leases = [(name, LEASE) for name in (lessor.KEEP_ALIVE, lessor.LEASES, lessor.LEFT)]
    internal = (op.Expire([LEASE]), changes.AddToken(bytes(32), "ann", 1, 0))
    others += [encode_write(0, 1, 0, each) for each in internal]
    return [
        _requests(*leases, (reads.POSITION, []), (upgrades.SUPPORTED, None), (upgrades.RAISE, 2)),
        _requests((client_urls.OPERATION, None), (alarms.OPERATION, [1, 1, 1])),
        [bytes([rpc.REPLY]) + cbor2.dumps([1, None, "ERROR", ""])],
        [bytes([rpc.NOTICE]) + cbor2.dumps(["topic", {"a": -1}])],
        *[_requests((writes.WRITE, [opening, with_actor(each, True)])) for each in others],
    ]
