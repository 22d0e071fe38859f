"""The peer port: two meshes find each other, and what strangers send costs one log line."""

import socket
import ssl
import struct
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from functools import partial
from itertools import pairwise

import pytest
import trio
import trio.testing
import trustme
from structlog.testing import capture_logs

from raftlog.engine.network.handshake import (
    ANYBODY,
    BULK,
    CONTROL,
    MAGIC,
    PeerProcess,
    encode_hello,
)
from raftlog.host import PeerAddress
from raftlog.host import mesh as mesh_module
from raftlog.host.authentication import read_hello_frame
from raftlog.host.limited_log import ADDRESS_LINES_MAX
from raftlog.host.mesh import check_node
from raftlog.types import ReplicaId
from tests.kits.node_certificates import issue
from tests.kits.raftlog.mesh import FRAME_BYTES_MAX, Peer, hello


@asynccontextmanager
async def running(*peers: Peer) -> AsyncIterator[None]:
    """Run meshes; the test ends within five seconds."""
    with capture_logs() as logs:
        for peer in peers:
            peer.logs = logs
        async with trio.open_nursery() as nursery:
            for peer in peers:
                nursery.start_soon(peer.mesh.run)
            try:
                with trio.fail_after(5):
                    yield
            finally:
                nursery.cancel_scope.cancel()
        for peer in peers:  # not while a mesh waits for connections
            peer.sock.close()


async def until(condition: Callable[[], object]) -> None:
    while not condition():
        await trio.lowlevel.checkpoint()


async def end_of(stream: trio.SocketStream) -> None:
    """Read until the other side closes."""
    try:
        while await stream.receive_some(65_536):
            pass
    except trio.BrokenResourceError:
        pass


async def works(peer: Peer) -> None:
    """A broker of the cluster still gets a connection, and its frames arrive."""
    before = len(peer.events.up)
    async with (
        await trio.open_tcp_stream("127.0.0.1", peer.port) as control,
        await trio.open_tcp_stream("127.0.0.1", peer.port) as bulk,
    ):
        await control.send_all(encode_hello(hello(7, connection_kind=CONTROL)))
        await bulk.send_all(encode_hello(hello(7, connection_kind=BULK)))
        await until(lambda: len(peer.events.up) > before)
        await bulk.send_all(framed(b"it works"))
        await until(lambda: b"it works" in peer.events.frames)
        assert all(stream.has_priority for stream in peer.mesh._links[7].connections.values())
    await until(lambda: len(peer.events.down) > before)


def framed(payload: bytes) -> bytes:
    return struct.pack(">I", len(payload)) + payload


KAFKA_REQUEST = framed(struct.pack(">hhih", 18, 3, 1, 4) + b"test" + b"\x00" * 20)
OTHER_CLUSTER = encode_hello(hello(2, cluster="elsewhere"))


@pytest.mark.parametrize(
    ("sent", "reason"),
    [
        pytest.param(bytes(range(256)) * 40, "Kafka client", id="garbage"),
        pytest.param(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "Kafka client", id="http"),
        pytest.param(KAFKA_REQUEST, "is a Kafka client configured with the peer port?", id="kafka"),
        pytest.param(
            struct.pack(">I", 200_000) + b"x" * 100, "not a quorate peer", id="oversized hello"
        ),
        pytest.param(framed(MAGIC + b"\xff" * 40), "unreadable hello", id="bad hello"),
        pytest.param(OTHER_CLUSTER, "formatted for another cluster", id="other cluster"),
        pytest.param(encode_hello(hello(1, incarnation=2)), "node.id 1 too", id="same node id"),
        pytest.param(OTHER_CLUSTER[:30], "no whole hello within", id="half a hello"),
        pytest.param(b"", "no whole hello within", id="silence"),
    ],
)
async def test_strangers_are_refused_with_one_helpful_line(
    monkeypatch: pytest.MonkeyPatch, sent: bytes, reason: str
) -> None:
    peer = Peer(hello(1))
    async with running(peer):
        with monkeypatch.context() as patched:
            if "within" in reason:
                patched.setattr(mesh_module, "HANDSHAKE_TIMEOUT_S", 0.05)
            async with await trio.open_tcp_stream("127.0.0.1", peer.port) as stream:
                if sent:
                    await stream.send_all(sent)
                await end_of(stream)
                await until(lambda: peer.lines("peer refused"))
        await works(peer)
        (line,) = peer.lines("peer refused")
        assert reason in line
        assert not peer.mesh._newcomers
        assert not peer.mesh._links


async def test_strangers_cannot_fill_the_log() -> None:
    peer = Peer(hello(1))
    async with running(peer):
        for _ in range(ADDRESS_LINES_MAX + 10):
            async with await trio.open_tcp_stream("127.0.0.1", peer.port) as stream:
                await stream.send_all(KAFKA_REQUEST)
                await end_of(stream)
        await works(peer)
        assert len(peer.lines("peer refused")) == ADDRESS_LINES_MAX
        assert peer.mesh.refused == ADDRESS_LINES_MAX + 10


async def test_strangers_without_a_hello_are_bounded_in_number(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(mesh_module, "HANDSHAKES_MAX", 2)
    peer = Peer(hello(1))
    async with running(peer):
        async with (
            await trio.open_tcp_stream("127.0.0.1", peer.port) as oldest,
            await trio.open_tcp_stream("127.0.0.1", peer.port),
            await trio.open_tcp_stream("127.0.0.1", peer.port),
        ):
            await end_of(oldest)
            assert len(peer.mesh._newcomers) == 2
            assert len(peer.lines("too many peer connections without a hello")) == 1
            await works(peer)  # they keep no broker out


@pytest.mark.parametrize(
    ("sent", "reason"),
    [
        pytest.param(struct.pack(">I", FRAME_BYTES_MAX + 1), "frame of 100001 bytes", id="large"),
        pytest.param(
            struct.pack(">I", 2**32 - 1) + b"x" * 10_000, "frame of 4294967295", id="huge"
        ),
        pytest.param(framed(b""), "frame of 0 bytes", id="empty"),
        pytest.param(framed(b"fine") + framed(b"bad frame"), "breaks the protocol", id="bad"),
    ],
)
async def test_a_peers_bad_frame_closes_its_connection(sent: bytes, reason: str) -> None:
    peer = Peer(hello(1))
    async with running(peer):
        async with (
            await trio.open_tcp_stream("127.0.0.1", peer.port) as control,
            await trio.open_tcp_stream("127.0.0.1", peer.port) as bulk,
        ):
            await control.send_all(encode_hello(hello(2, connection_kind=CONTROL)))
            await bulk.send_all(encode_hello(hello(2, connection_kind=BULK)))
            await until(lambda: peer.events.up)
            await bulk.send_all(sent)
            await end_of(bulk)
            await end_of(control)  # never half a pair
            await until(lambda: peer.events.down)
        (line,) = peer.lines("peer sent a bad frame")
        assert reason in line
        await works(peer)


async def test_two_meshes_connect_and_frames_arrive_on_both_connections() -> None:
    one, two = Peer(hello(1)), Peer(hello(2))
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    two.mesh.set_peers({1: PeerAddress("127.0.0.1", one.port)})
    async with running(one, two):
        await until(lambda: one.events.up == [2] and two.events.up == [1])
        one.mesh.send(2, [framed(b"bulk")], bulk=True)
        two.mesh.send(1, [framed(b"control")], bulk=False)
        await until(lambda: two.events.frames == [b"bulk"] and one.events.frames == [b"control"])
        assert one.mesh.connected() == [2]
        two.mesh.send(9, [framed(b"to nobody")], bulk=False)
        assert not one.lines("peer refused")


ROUNDS = [("old", ""), ("old", "new"), ("new", "old"), ("new", "")]
"""The secret and the alternate one, while the secret is changed."""


@pytest.mark.parametrize(
    ("first", "second"), [(0, 0), *pairwise(range(4)), *pairwise((3, 2, 1, 0))]
)
async def test_who_shares_a_secret_connects(first: int, second: int) -> None:
    one = Peer(hello(1), ROUNDS[first][0], alternate=ROUNDS[first][1])
    two = Peer(hello(2), ROUNDS[second][0], alternate=ROUNDS[second][1])
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    async with running(one, two):
        await until(lambda: one.events.up == [2] and two.events.up == [1])
        one.mesh.send(2, [framed(b"frame")], bulk=False)
        await until(lambda: two.events.frames == [b"frame"])


@pytest.mark.parametrize(
    ("dialling", "dialled", "reasons"),
    [
        ("secret", "other", {"the other side has a different secret"}),
        (
            "secret",
            "",
            {
                "node 2: this side has a secret, and the other one has none",
                "node 1: the other side has a secret, and this one has none",
            },
        ),
        (
            "",
            "secret",
            {
                "node 1: this side has a secret, and the other one has none",
                "node 2: the other side has a secret, and this one has none",
            },
        ),
    ],
)
async def test_who_does_not_is_refused_and_both_sides_say_why(
    dialling: str, dialled: str, reasons: set[str]
) -> None:
    one, two = Peer(hello(1), dialling), Peer(hello(2), dialled)
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    async with running(one, two):
        await until(lambda: {"dialled" in line for line in one.logs} == {True, False})
        assert set(one.lines("peer refused")) == reasons
        assert one.events.up == two.events.up == []


@pytest.mark.parametrize("other", [("", False), ("new", True), ("new", False)])
@pytest.mark.parametrize("dials", [True, False])
async def test_an_optional_secret_connects_to_each_phase(other, dials) -> None:
    phases = [("new", True), other] if dials else [other, ("new", True)]
    one, two = [Peer(hello(n), s, optional=o) for n, (s, o) in enumerate(phases, 1)]
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    async with running(one, two):
        await until(lambda: one.events.up == [2] and two.events.up == [1])


async def test_a_node_that_had_no_secret_may_come_back_with_one() -> None:
    one, before, after = Peer(hello(1), "new", optional=True), Peer(hello(2)), Peer(hello(2), "new")
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", before.port)})
    async with running(one, before, after):
        await until(lambda: one.events.up == [2])
        one.mesh.set_peers({2: PeerAddress("127.0.0.1", after.port)})
        one.mesh.disconnect(2)
        await until(lambda: after.events.up == [1])


async def test_frames_before_a_proof_are_not_taken() -> None:
    peer = Peer(hello(1), "secret")
    async with running(peer), await trio.open_tcp_stream("127.0.0.1", peer.port) as stranger:
        theirs = hello(2)._replace(nonce=bytes(32))
        await stranger.send_all(encode_hello(theirs) + framed(b"frame") * 10)
        await end_of(stranger)
        assert peer.events.frames == []


async def test_a_forgotten_node_is_left_alone_until_it_is_set_again() -> None:
    one, two = Peer(hello(1)), Peer(hello(2))
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    async with running(one, two):
        await until(lambda: one.events.up == [2])
        one.mesh.forget(2)
        await until(lambda: (one.events.down, two.events.down) == ([2], [1]))
        await trio.sleep(3 * mesh_module.DIAL_BACKOFF_MIN_S)
        assert one.events.up == [2]
        one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
        await until(lambda: one.events.up == [2, 2])


async def test_a_node_may_be_forgotten_before_it_was_dialled() -> None:
    """A starting broker replays the registration of a peer and its removal in one step."""
    one, two = Peer(hello(1)), Peer(hello(2))
    async with running(one, two):
        await trio.testing.wait_all_tasks_blocked()
        one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
        one.mesh.forget(2)
        await trio.testing.wait_all_tasks_blocked()
        assert one.events.up == []


async def test_bulk_beyond_what_a_peer_takes_is_dropped_and_not_the_peer() -> None:
    """Many groups send at once to one that catches up; what is lost they send again."""
    one, two = Peer(hello(1)), Peer(hello(2))
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    async with running(one, two):
        await until(lambda: one.events.up == [2])
        for _ in range(200):
            one.mesh.send(2, [framed(bytes(60_000))], bulk=True)
        await until(lambda: one.events.down or two.events.frames)
        while b"later" not in two.events.frames and not one.events.down:
            one.mesh.send(2, [framed(b"later")], bulk=True)
            await trio.lowlevel.checkpoint()
        assert one.events.down == []


async def test_watched_bulk_is_queued_and_reported_when_sent() -> None:
    one, two = Peer(hello(1)), Peer(hello(2))
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    drained, count = [], 0
    one.mesh.report_drained(drained.append)
    async with running(one, two):
        await until(lambda: one.events.up == [2])
        while one.mesh.unsent_bytes(2) < 500_000 and count < 1000:
            one.mesh.send(2, [framed(bytes(60_000))], bulk=True)
            count += 1
        assert count < 1000 and not drained
        await until(lambda: len(two.events.frames) == count)
        assert (drained, one.mesh.unsent_bytes(2)) == ([2], 0)


async def test_lost_connection_is_logged_with_its_reason() -> None:
    one, two = Peer(hello(1)), Peer(hello(2))
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    async with running(one, two):
        await until(lambda: one.events.up and two.events.up)
        one.mesh.disconnect(2)
        await until(lambda: two.events.down)
        assert one.lines("peer disconnected") == [
            "it has answered no heartbeats",
            "it has closed the connection",
        ]


async def test_a_machine_answers_though_its_process_says_nothing() -> None:
    peer = Peer(hello(1))
    async with running(peer):
        async with (
            await trio.open_tcp_stream("127.0.0.1", peer.port) as control,
            await trio.open_tcp_stream("127.0.0.1", peer.port) as bulk,
        ):
            await control.send_all(encode_hello(hello(2, connection_kind=CONTROL)))
            await bulk.send_all(encode_hello(hello(2, connection_kind=BULK)))
            await until(lambda: peer.events.up)
            assert peer.mesh.answers(2)
            peer.mesh.disconnect(2)
            assert not peer.mesh.answers(2)
            assert peer.events.down == [2]


async def test_a_dialled_node_that_refuses_is_complained_about_once(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(mesh_module, "DIAL_BACKOFF_MAX_S", 0.01)
    monkeypatch.setattr(mesh_module, "DIAL_BACKOFF_MIN_S", 0.001)
    monkeypatch.setattr(mesh_module, "BREAK_GRACE_S", 0)
    one, two = Peer(hello(1)), Peer(hello(2, cluster="elsewhere"))
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    async with running(one, two):
        await until(lambda: len(two.lines("peer refused")) > 6)
        dialled = [line for line in one.logs if line.get("dialled") == 2]
        assert len(dialled) == 1
        assert "its log may say why" in dialled[0]["reason"]


async def test_a_new_process_of_a_node_replaces_the_old_ones_connections() -> None:
    peer = Peer(hello(1))
    async with running(peer):
        streams = []
        for incarnation in (1, 2):
            for connection_kind in (CONTROL, BULK):
                stream = await trio.open_tcp_stream("127.0.0.1", peer.port)
                streams.append(stream)
                await stream.send_all(
                    encode_hello(hello(2, connection_kind=connection_kind, incarnation=incarnation))
                )
            await until(partial(peer.has_connected, incarnation))
        await end_of(streams[0])
        await end_of(streams[1])
        assert (peer.events.up, peer.events.down) == ([2, 2], [2])
        await streams[3].send_all(framed(b"new"))
        await until(lambda: peer.events.frames == [b"new"])
        for stream in streams:
            await stream.aclose()


async def test_a_node_dials_if_the_other_does_not(monkeypatch: pytest.MonkeyPatch) -> None:
    """Two dials no lower node id; formatted otherwise, one may leave it to two as well."""
    monkeypatch.setattr(mesh_module, "OTHER_DIALS_WITHIN_S", 0.1)
    one, two = Peer(hello(1)), Peer(hello(2))
    two.mesh.set_peers({1: PeerAddress("127.0.0.1", one.port)})
    async with running(one, two):
        await until(lambda: one.events.up == [2] and two.events.up == [1])


async def test_voters_of_two_first_quorums_are_kept_apart() -> None:
    first, second, third = (ReplicaId(node, hello(node).replica.directory) for node in (1, 2, 3))
    one = Peer(hello(1)._replace(voters=(first, third)))
    two = Peer(hello(2)._replace(voters=(first, second)))
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    async with running(one, two):
        await until(lambda: one.lines("peer refused") and two.lines("peer refused"))
        assert "there can be only one first quorum" in one.lines("peer refused")[0]
        assert one.events.up == two.events.up == []


async def test_a_node_whose_peers_have_all_moved_asks_its_bootstrap_servers(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(mesh_module, "DIAL_BACKOFF_MAX_S", 0.1)
    one, two = Peer(hello(1)), Peer(hello(2))
    two.mesh.bootstrap = [PeerAddress("127.0.0.1", one.port)]
    monkeypatch.setattr(mesh_module, "OTHER_DIALS_WITHIN_S", 0.1)
    with socket.socket() as former:  # nobody else gets its port, and it refuses connections
        former.bind(("127.0.0.1", 0))
        two.mesh.set_peers({1: PeerAddress(*former.getsockname())})
        async with running(one, two):
            await until(lambda: (one.mesh.connected(), two.mesh.connected()) == ([2], [1]))


async def test_a_node_that_is_not_dialled_completes_its_own_half_link(monkeypatch):
    monkeypatch.setattr(mesh_module, "OTHER_DIALS_WITHIN_S", 0.01)
    one, two = Peer(hello(1)), Peer(hello(2))
    two.mesh.set_peers({1: PeerAddress("127.0.0.1", one.port)})
    meet, failing = two.mesh._meet, [mesh_module.BULK]

    async def fail_once(node, connection_kind, *more):
        if connection_kind not in failing:
            return await meet(node, connection_kind, *more)
        failing.clear()
        return await until(lambda: node in two.mesh._links)

    monkeypatch.setattr(two.mesh, "_meet", fail_once)
    async with running(one, two):
        await until(lambda: one.events.up == [2] and two.events.up == [1])


async def test_a_second_process_with_the_same_id_is_refused() -> None:
    one, two = Peer(hello(1)), Peer(hello(2))
    second = Peer(hello(2)._replace(replica=ReplicaId(2, b"?" * 16)))
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    second.mesh.set_peers({1: PeerAddress("127.0.0.1", one.port)})
    second.mesh.bootstrap = [PeerAddress("127.0.0.1", one.port)]
    async with running(one, two):
        await until(lambda: one.events.up == [2])
        async with running(second):
            await until(lambda: second.lines("peer refused"))
        assert "two brokers have the same node.id" in second.lines("peer refused")[0]
        assert one.events.down == []


def at(peer: Peer) -> PeerAddress:
    return PeerAddress("127.0.0.1", peer.port)


def count_accepted(peer: Peer, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The connections that `peer` has accepted, and is done with. Dialling becomes quick."""
    monkeypatch.setattr(mesh_module, "DIAL_BACKOFF_MAX_S", 0.01)
    monkeypatch.setattr(mesh_module, "DIAL_BACKOFF_MIN_S", 0.001)
    ended, accepted = list[str](), peer.mesh._accepted

    async def counted(sock: socket.socket, address: str) -> None:
        await accepted(sock, address)
        ended.append(address)

    monkeypatch.setattr(peer.mesh, "_accepted", counted)
    return ended


@pytest.mark.parametrize("secret", ["", "secret"])
@pytest.mark.parametrize("names_the_dialled", [True, False], ids=["now", "0.13.0"])
async def test_dialling_a_dead_node_does_not_disturb_its_successor(
    secret: str, names_the_dialled: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    one, four = Peer(hello(1, incarnation=11), secret), Peer(hello(4, incarnation=44), secret)
    if not names_the_dialled:
        monkeypatch.setattr(
            mesh_module, "encode_hello", lambda sent: encode_hello(sent._replace(dialled=None))
        )
    ended = count_accepted(four, monkeypatch)
    monkeypatch.setattr(mesh_module, "OTHER_DIALS_WITHIN_S", 0.001)
    four.mesh.set_peers({1: at(one)})
    async with running(one, four):
        await until(lambda: one.events.up and four.events.up)
        one.mesh.set_peers({3: at(four)})
        await until(lambda: len(ended) > 6)
        assert one.events.down == four.events.down == []
        assert four.mesh.refused == 0
        error, responds = one.mesh.dial_failure(3)
        assert not responds, "node 3 would pass for running, and its links for broken"
        assert ("node 4 responded" in error) == names_the_dialled


async def test_an_address_is_not_dialled_while_a_connected_node_has_it(monkeypatch) -> None:
    """A node of 0.13.0 would take the connection for a new link."""
    one, four, three = Peer(hello(1)), Peer(hello(4)), Peer(hello(3))
    ended = count_accepted(four, monkeypatch)
    four.mesh.set_peers({1: at(one)})
    async with running(one, four, three):
        await until(lambda: one.events.up == [4])
        monkeypatch.setattr(mesh_module, "OTHER_DIALS_WITHIN_S", 0.001)
        one.mesh.set_peers({3: at(four), 4: at(four)})
        await until(lambda: one.mesh.dial_failure(3))
        reason = f"127.0.0.1:{four.port}: node 4 has this address now"
        assert one.mesh.dial_failure(3) == (reason, False)
        assert one.mesh.refuses(3) and not ended
        one.mesh.set_peers({3: at(three)})  # It has only moved.
        await until(lambda: one.events.up == [4, 3])


@pytest.mark.parametrize(
    ("changes", "replaces"),
    [
        ({"dialled": 1}, True),
        ({"knows": PeerProcess(bytes([1]) * 16, 1, 0, answers=False)}, True),
        ({"dialled": ANYBODY}, False),
    ],
    ids=["for this node", "for this node, from 0.13.0", "a question who is there"],
)
async def test_only_a_connection_for_this_node_replaces_a_link(changes, replaces) -> None:
    one, two = Peer(hello(1)), Peer(hello(2))
    one.mesh.set_peers({2: at(two)})
    async with running(one, two):
        await until(lambda: one.events.up and two.events.up)
        async with await trio.open_tcp_stream("127.0.0.1", one.port) as stream:
            await stream.send_all(encode_hello(hello(2)._replace(**changes)))
            await (until(lambda: one.events.down) if replaces else end_of(stream))
            assert bool(one.events.down) == replaces


@pytest.mark.parametrize(("owner", "connects"), [(3, False), (1, True), (None, True)])
async def test_0_13_0_is_turned_away_before_any_link_if_it_wants_another_node(owner, connects):
    """Otherwise the directory may be one that this node has had before its disk was replaced."""
    peer, wanted = Peer(hello(1)), PeerProcess(b"?" * 16, 9, 0, answers=False)
    voters = () if owner is None else (ReplicaId(owner, wanted.directory),)
    async with running(peer), await trio.open_tcp_stream("127.0.0.1", peer.port) as stream:
        await stream.send_all(encode_hello(hello(2)._replace(knows=wanted, voters=voters)))
        assert bool(await stream.receive_some()) == connects


async def test_a_node_that_dials_itself_reports_no_second_process(monkeypatch) -> None:
    """All nodes may have the same list of bootstrap servers."""
    one = Peer(hello(1))
    ended = count_accepted(one, monkeypatch)
    one.mesh.bootstrap = [at(one)]
    async with running(one):
        await until(lambda: len(ended) > 3)
    assert [(line["log_level"], line["reason"]) for line in one.logs] == [
        ("info", "it is this node's own address")
    ]


async def test_the_last_failure_to_dial_tells_a_rejection_from_a_closed_port() -> None:
    one, two = Peer(hello(1), "other"), Peer(hello(2), "secret")
    with socket.create_server(("127.0.0.1", 0)) as closed:
        port = closed.getsockname()[1]
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port), 3: PeerAddress("127.0.0.1", port)})
    async with running(one, two):
        await until(lambda: one.mesh.dial_failure(2) and one.mesh.dial_failure(3))
        cause = "is that node stopped, or listening on another address?"
        assert [one.mesh.dial_failure(node) for node in (2, 3)] == [
            (f"127.0.0.1:{two.port}: the other side has a different secret", True),
            (f"127.0.0.1:{port}: Connection refused: {cause}", False),
        ]


async def test_only_who_knows_the_secret_can_call_a_directory_a_stale_copy() -> None:
    one, two = Peer(hello(1), "other"), Peer(hello(2), "secret", alternate="former")
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    believed: list[object] = []
    for peer in (one, two):
        peer.mesh.identities.check = lambda *hellos: believed.append(hellos)
    async with running(one, two):
        await until(lambda: len(two.lines("peer refused")) > 1)
    assert believed == []


class NodeTls:
    """Implements `raftlog.host.mesh.PeerTls` with a certificate for some nodes."""

    advice = "set security.inter.broker.protocol=SSL"
    check = staticmethod(check_node)

    def __init__(self, *nodes: int, authority: trustme.CA, required: bool = True) -> None:
        self.required = required
        self._authority = authority
        self._leaf = issue(authority, *nodes)

    def context(self, *, server: bool) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_REQUIRED
        self._authority.configure_trust(context)
        self._leaf.configure_cert(context)
        return context


AUTHORITY, OTHER_AUTHORITY = trustme.CA(), trustme.CA()


async def test_nodes_with_certificates_exchange_frames() -> None:
    one = Peer(hello(1), tls=NodeTls(1, 1001, authority=AUTHORITY), secret="both")
    two = Peer(hello(2), tls=NodeTls(2, authority=AUTHORITY), secret="both")
    large = b"x" * (FRAME_BYTES_MAX - 1)
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    async with running(one, two):
        await until(lambda: one.has_connected(1) and two.has_connected(1))
        one.mesh.send(2, [framed(b"small"), framed(large)], bulk=False)
        two.mesh.send(1, [framed(large)], bulk=True)
        await until(lambda: len(two.events.frames) == 2 and len(one.events.frames) == 1)
    assert two.events.frames == [b"small", large]
    assert one.events.frames == [large]


@pytest.mark.parametrize(
    ("theirs", "reason"),
    [
        (NodeTls(3, authority=AUTHORITY), "URI quorate:node:2 among its alternative names"),
        (NodeTls(2, authority=OTHER_AUTHORITY), "certificate is refused"),
        (None, "security.inter.broker.protocol=SSL"),
    ],
    ids=["another node", "another authority", "no TLS"],
)
async def test_nodes_without_their_own_certificate_are_refused(
    theirs: NodeTls | None, reason: str
) -> None:
    one = Peer(hello(1), tls=NodeTls(1, authority=AUTHORITY))
    two = Peer(hello(2), tls=theirs)
    async with running(one, two):
        two.mesh.set_peers({1: PeerAddress("127.0.0.1", one.port)})
        one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
        await until(lambda: any(reason in line for line in one.lines("peer refused")))
    assert not one.events.up


async def test_a_node_with_optional_tls_tries_it_if_the_other_requires_it() -> None:
    one = Peer(hello(1), tls=NodeTls(1, authority=AUTHORITY, required=False))
    two = Peer(hello(2), tls=NodeTls(2, authority=AUTHORITY))
    one.mesh.set_peers({2: PeerAddress("127.0.0.1", two.port)})
    async with running(one, two):
        await until(lambda: one.has_connected(1) and two.has_connected(1))


@pytest.mark.parametrize("dials", [1, 2])
async def test_a_cluster_changes_to_tls_one_node_at_a_time(
    dials: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A node that has certificates, but does not require TLS yet, accepts both."""
    monkeypatch.setattr(mesh_module, "OTHER_DIALS_WITHIN_S", 0.1)
    one = Peer(hello(1), tls=NodeTls(1, authority=AUTHORITY, required=dials == 1))
    two = Peer(hello(2), tls=NodeTls(2, authority=AUTHORITY, required=dials == 2))
    peers = {1: one, 2: two}
    async with running(one, two):
        other = 3 - dials
        address = PeerAddress("127.0.0.1", peers[other].port)
        peers[dials].mesh.set_peers({other: address})
        await until(lambda: one.has_connected(1) and two.has_connected(1))


async def test_no_cause_is_guessed_when_a_peer_hangs_up() -> None:
    """A member that waits for disk space does that, and so does a broker of another cluster."""
    ours, theirs = socket.socketpair()
    theirs.close()
    with ours, pytest.raises(ConnectionResetError, match=r"handshake: see its log$"):
        await read_hello_frame(ours)


async def half_link(peer: Peer, kind: int, sent: bytes) -> trio.SocketStream:
    """Open one of node 2's connections, and send this after the handshake."""
    stream = await trio.open_tcp_stream("127.0.0.1", peer.port)
    await stream.send_all(encode_hello(hello(2, connection_kind=kind)))
    await stream.receive_some()
    await stream.send_all(sent)
    return stream


@pytest.mark.parametrize(("first", "second"), [(CONTROL, BULK), (BULK, CONTROL)])
async def test_frames_wait_until_both_connections_are_up(first: int, second: int) -> None:
    peer = Peer(hello(1))
    peer.events.peer_connected = lambda replica: peer.events.frames.append(b"connected")
    sent = framed(b"one") + framed(b"two") + framed(b"three")
    async with running(peer), await half_link(peer, first, sent[:-2]) as stream:
        await trio.testing.wait_all_tasks_blocked()
        async with await half_link(peer, second, b""):
            await until(lambda: len(peer.events.frames) == 3)
            await stream.send_all(sent[-2:])
            await until(lambda: len(peer.events.frames) == 4)
    assert peer.events.frames == [b"connected", b"one", b"two", b"three"]


async def test_frames_of_a_link_that_never_came_up_are_dropped() -> None:
    peer = Peer(hello(1))
    async with running(peer):
        async with await half_link(peer, CONTROL, framed(b"my disk is full")) as stream:
            await stream.send_eof()
            await end_of(stream)
        async with (
            await half_link(peer, CONTROL, b""),
            await half_link(peer, BULK, framed(b"restarted")),
        ):
            await until(lambda: b"restarted" in peer.events.frames)
    assert peer.events.frames == [b"restarted"]


async def test_frames_that_wait_for_the_other_connection_are_bounded() -> None:
    peer = Peer(hello(1))
    async with running(peer), await half_link(peer, BULK, b"") as stream:
        with suppress(trio.BrokenResourceError):
            await stream.send_all(framed(bytes(FRAME_BYTES_MAX)) * 20)
        await end_of(stream)
        assert not peer.events.frames
        assert peer.lines("peer refused") == ["its second connection has not come up"]
        await works(peer)
