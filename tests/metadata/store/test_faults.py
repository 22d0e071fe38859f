"""An unexpected exception ends one request, one connection or one turn. In an apply it is fatal."""

import json
from pathlib import Path
from typing import Any, NoReturn
from urllib.request import ProxyHandler, build_opener

import pytest
from structlog.testing import capture_logs

import metadata
import metadata.blocking
from metadata.store import lessor, member, service
from metadata.store.auth import authenticator, passwords
from metadata.store.auth.permissions import KeyPermissions
from metadata.store.client_session import StoreSession
from metadata.store.errors import NoSpace, OutcomeUnknown, encode
from metadata.store.etcd.call import FAILED
from metadata.store.etcd.gateway.connection import GatewayConnection
from metadata.store.etcd.services import backend
from metadata.store.operations import Grant, Put, Range
from metadata.store.state import keyspace
from metadata.store.state.keyspace import STEP_ROWS, Keyspace
from metadata.store.state.sessions import RANDOM_IDS
from raftlog import boundary, free_ports
from raftlog.boundary import watching
from tests.fuzz.requests import sessions
from tests.fuzz.store import running
from tests.kits.store.virtual import Asked, VirtualStore
from tests.metadata.store.etcd.services.client import EtcdClient
from tests.metadata.store.security.users import Client, Secured


class Bug(Exception):
    pass


def bug(*arguments: Any, **named: Any) -> NoReturn:
    raise Bug


@pytest.fixture(autouse=True)
def cheap_hashes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(passwords, "COST", 4)


def test_a_fault_in_any_response_of_etcds_api_ends_only_its_call() -> None:
    with running(0) as store, watching(expected="request") as seen:
        client = EtcdClient(store)
        for session in sessions():
            for method, request in session:
                call, before = client.call(method.path), len(seen)
                call.send = call.announce = bug
                call.method.serve(call, request)
                store.service.run(0.1)
                if len(seen) > before:
                    assert (call.status, seen[-1].place) == (FAILED, f"request {method.path[1:]}")
                else:
                    assert not call.responses, "it is refused, or waits"
                call.cancel()
            assert client.ask("Range", key=b"b").header.revision
    assert len({each.place for each in seen}) > 25


def test_a_write_whose_response_fails_is_not_called_unwritten(monkeypatch: Any) -> None:
    store = VirtualStore(1)
    client = EtcdClient(store)
    with monkeypatch.context() as patch, watching(expected="request"), capture_logs() as logs:
        patch.setattr(backend.EtcdBackend, "fill_header", bug)
        for _ in range(3):
            assert "may have been applied" in client.ask("Put", key=b"a").text
    assert client.ask("Range", key=b"a").kvs[0].version == 3
    assert [each["event"] for each in logs].count(boundary.EVENT) == 1
    (warning,) = store.members[1].status().warnings
    assert warning.startswith("request etcdserverpb.KV/Put: 3 unexpected exceptions")
    store.service.reactor.run_until(store.service.reactor.now_us() + 1)
    monkeypatch.setattr(boundary, "RECENT_US", 0)
    assert store.members[1].status().warnings == ()


def test_a_fault_in_a_check_of_permissions_or_authentication_denies(monkeypatch: Any) -> None:
    store = Secured()
    store.change(Put(b"alice/a", b"1"))
    token, client = store.token("alice"), Client(store, store.first).authenticate("alice")
    monkeypatch.setattr(KeyPermissions, "check_read", bug)
    monkeypatch.setattr(authenticator, "is_right", bug)
    with watching(expected="request") as seen:
        assert store.request(token, "Range", key=b"alice/a") == FAILED.text
        watch = store.call(token, "Watch").request(create_request={"key": b"alice/a"})
        assert (watch.status, watch.responses) == (FAILED, [])
        answers = client.send("read", [list(Range(b"alice/a")), 0])
        store.run_until(lambda: bool(client.closed))
        assert answers == []
        refusal = store.request(b"", "Authenticate", name="alice", password="alice")
        assert "could not be checked" in refusal
    assert len(seen) == 4


@pytest.mark.parametrize(
    ("operation", "arguments", "owner", "name"),
    [
        ("status", None, member.StoreMember, "status"),
        ("read", [list(Range(b"a", b"")), 0], service, "select"),
        ("read", [list(Range(b"a", b"")), None], Keyspace, "batches"),
        ("keep_alive", 1, service, "_left"),
        ("leases", 0, service, "_left"),
        ("describe_auth", [0, ""], KeyPermissions, "describe"),
        ("snapshot", False, service.SnapshotDownloads, "begin"),
        ("changes", 1, service, "_parts"),
    ],
)
def test_a_fault_in_the_stores_own_protocol_closes_the_connection(
    operation: str, arguments: Any, owner: Any, name: str, monkeypatch: Any
) -> None:
    store = VirtualStore(1)
    client = Client(store, store.leader())
    client.ask("watch", [1, b"a", None, 1])
    with monkeypatch.context() as patch, watching(expected="request store") as seen:
        patch.setattr(owner, name, bug)
        answers = client.send(operation, arguments)
        store.do(1, Put(b"a", b"1"))
        store.run_until(lambda: bool(client.closed))
    assert (answers, len(seen)) == ([], 1)


def test_a_write_that_is_refused_when_it_is_sent_again_has_an_unknown_outcome() -> None:
    sent: list[Any] = []

    class Sender:
        def submit(self, key: Any, write: bytes, on_answer: Any) -> None:
            sent.append(on_answer)

    session = StoreSession(Sender(), VirtualStore(1).members[1].reactor.random)
    first, repeated = Asked(), Asked()
    session.write(Put(b"a", b""), first)
    session.write(Put(b"b", b""), repeated)
    sent[0]((1, None, RANDOM_IDS), False)
    sent[1]((0, encode(NoSpace("full")), None), False)
    sent[2]((0, encode(NoSpace("full")), None), True)
    assert (type(first.error), type(repeated.error)) == (NoSpace, OutcomeUnknown)


def test_failed_turns_of_expiry_and_compaction_are_tried_again(monkeypatch: Any) -> None:
    store = VirtualStore(1, member.StoreLimits(history_revisions=1), nodes=1)
    keys = store.members[1].machine.keys
    store.do(1, Grant(7, 1))
    with monkeypatch.context() as patch, watching(expected="duty") as seen:
        patch.setattr(lessor, "encode_write", bug)
        patch.setattr(member, "encode_write", bug)
        for _ in range(5):
            store.do(1, Put(b"a", b""))
        store.service.run(2)
    assert {each.place for each in seen} == {"duty store lease expiry", "duty store compaction"}
    assert (7 in keys.leases, keys.compacted) == (True, 0)
    store.run_until(lambda: 7 not in keys.leases and keys.compacted > 0)


def test_a_fault_in_an_apply_is_fatal_whoever_called(monkeypatch: Any) -> None:
    store = VirtualStore(1, nodes=1)
    client, keys = EtcdClient(store), store.members[1].machine.keys
    with monkeypatch.context() as patch, watching(expected=""), pytest.raises(Bug):
        patch.setattr(keyspace, "pack", bug)
        client.ask("Put", key=b"a")
    store = VirtualStore(1, nodes=1)
    client, keys = EtcdClient(store), store.members[1].machine.keys
    for number in range(STEP_ROWS + 1):
        keys.put(b"%d" % number, b"", 0)
    keys.delete(b"0", b"")
    monkeypatch.setattr(keyspace, "pack", bug)
    with watching(expected=""), pytest.raises(Bug):  # a hash finishes the long deletion
        client.ask("Hash")


def test_a_real_member_goes_on_and_shows_its_faults(tmp_path: Path, monkeypatch: Any) -> None:
    address, opener = f"127.0.0.1:{free_ports.pick(1)[0]}", build_opener(ProxyHandler({}))
    with (
        metadata.blocking.open(tmp_path, address, sync=False) as store,
        metadata.blocking.connect(address) as client,
        watching(expected="") as seen,
    ):
        url = store.serve_etcd(0)
        for name in ("_answer", "_proceed"):  # while it reads, and in a later callback
            with monkeypatch.context() as patch, pytest.raises(ConnectionError):
                patch.setattr(GatewayConnection, name, bug)
                patch.setattr(
                    GatewayConnection, "_show", lambda self, page: self._responses.schedule()
                )
                opener.open(f"{url}/version")
        offer = service.LargeAnswers.offer

        def once(*arguments: Any) -> Any:
            return offer(*arguments) if len(seen) > 2 else bug()

        client.put("b", "1")
        monkeypatch.setattr(service.LargeAnswers, "offer", once)
        client.put("a", "1")
        assert client.get("a").version == 1, "it is sent again, and applied once"
        health = json.load(opener.open(f"{url}/health"))
        assert (health["health"], health["warnings"]) == ("true", [*client.status().warnings])
        metrics = opener.open(f"{url}/metrics").read().decode()
    assert 'quorate_contained_exceptions_total{place="connection etcd"} 2' in metrics
    assert 'quorate_contained_exceptions_total{place="request store"} 1' in metrics
