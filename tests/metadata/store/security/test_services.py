"""No request of either protocol gets round authentication."""

from typing import Any

import pytest
from structlog.testing import capture_logs

from metadata.rpc import RpcAnswer
from metadata.store.auth import authenticator, changes, passwords, restart
from metadata.store.auth.changes import ChangeAuth
from metadata.store.auth.guests import UNAVAILABLE
from metadata.store.auth.passwords import Hashing
from metadata.store.errors import (
    InvalidRequest,
    LoginFailed,
    LoginRequired,
    PermissionDenied,
    SessionExpired,
    Unavailable,
)
from metadata.store.etcd.client_urls import ClientUrls
from metadata.store.etcd.services.backend import EtcdBackend
from metadata.store.etcd.services.table import methods_of
from metadata.store.member import SAVE_USERS_US
from metadata.store.operations import REQUEST_BYTES_MAX, Grant, Put, Range, Txn
from metadata.store.service import NEEDS
from metadata.store.state.machine import ENTRY_BYTES_MAX
from raftlog.cbor_schema import ANYTHING
from raftlog.testing import VirtualReactor
from raftlog.types import ReplicaId
from tests.kits.store.virtual import VirtualStore
from tests.metadata.store.etcd.services.client import VirtualCall
from tests.metadata.store.security.service_checks import (
    NO_USER,
    a_member_that_is_behind_does_not_answer_without_authentication,
    a_restart_does_not_bring_back_the_time_before_authentication,
    plain,
    watches_and_waits_end_with_the_permissions,
)
from tests.metadata.store.security.users import ENABLE, Client, Secured, account, revocation

INVALID_TOKEN = "etcdserver: invalid auth token"


# --- etcd's API


def test_only_an_authentication_and_probes_are_served_without_a_user() -> None:
    store = Secured()
    member = store.members[store.first]
    for method in methods_of(EtcdBackend(member, ""), ClientUrls(member, "")):
        if not method.path.endswith(("/Authenticate", "/Watch")) and "health" not in method.path:
            assert store.result(VirtualCall(method).request()) == NO_USER, method.path
    watch = store.call(b"", "Watch").request(create_request={"key": b"a"})
    assert watch.responses[0].cancel_reason == f"rpc error: code = InvalidArgument desc = {NO_USER}"


def test_a_member_that_is_behind_does_not_answer_without_authentication() -> None:
    a_member_that_is_behind_does_not_answer_without_authentication()


def test_a_member_that_is_behind_waits_for_a_new_token() -> None:
    store = Secured()
    with store.behind():
        token = store.token("alice")
        put = store.call(token, "Put", store.other).request(key=b"alice/1")
        lease = store.call(token, "LeaseKeepAlive", store.other).request(ID=1).request(ID=2)
        lease.on_last_request()
    assert store.result(put).header.revision
    store.result(lease)
    assert [each.ID for each in lease.responses] == [1, 2]
    assert store.request(b"0" + token, "Range", key=b"alice/1") == INVALID_TOKEN


def test_watches_and_waits_end_with_the_permissions() -> None:
    watches_and_waits_end_with_the_permissions()


def test_a_token_expires_unless_it_is_used(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(authenticator, "IDLE_MS", 1_000)
    store = Secured()
    used, idle = store.token("alice"), store.token("alice")
    for _ in range(3):
        store.service.run(0.6)
        assert store.request(used, "Range", key=b"alice/1").count == 0
    assert store.request(idle, "Range", key=b"alice/1") == INVALID_TOKEN


def test_the_largest_write_of_a_user_reaches_the_leader() -> None:
    store, name = Secured(), "😀" * changes.NAME_CHARACTERS_MAX
    store.change(ChangeAuth(changes.ADD_USER, name), ChangeAuth(changes.GRANT_ROLE, name, "root"))
    store.members[store.first].replica._command_bytes_max = ENTRY_BYTES_MAX
    client, half = Client(store, store.other, name), bytes(REQUEST_BYTES_MAX // 2 - 50)
    assert client.write(client.session(), 1, Txn((), (Put(b"a", half), Put(b"b", half))))[0]


def test_no_password_or_token_is_logged_or_stored() -> None:
    store = Secured()
    root = store.token("root")
    with capture_logs() as logs:
        store.request(root, "UserAdd", name="carol", password="hunter2")
        token = store.request(b"", "Authenticate", name="carol", password="hunter2").token
        assert "failed" in store.request(b"", "Authenticate", name="hunter2", password="carol")
        with pytest.raises(InvalidRequest):
            Client(store, store.first).ask("login", ["carol", "hunter2"])
    kept = str(logs).encode() + b"".join(store.members[store.first].machine.snapshot())
    assert b"an authentication has failed" in kept
    assert b"hunter2" not in kept
    assert token[:16].encode() not in kept


# --- the store's own protocol


def test_every_operation_needs_a_user_and_most_the_role_root() -> None:
    store = Secured()
    assert {name for name, need in NEEDS.items() if need.name == "NOTHING"} == {
        *("in_parts", "part"),  # of answers that were allowed
        "introduce",
        "is_needed",
        "login",
        "unwatch",
    }
    nobody, alice = Client(store, store.first), Client(store, store.first).authenticate("alice")
    for client, error in ((nobody, LoginRequired), (alice, PermissionDenied)):
        for name, (_, handler) in client.served._handlers.items():
            need = NEEDS.get(name)
            if need is None or (need.name == "USER" and client is nobody):
                answers: list[RpcAnswer] = []
                handler(ReplicaId(77, b""), ANYTHING, answers.append)
                with pytest.raises(error):
                    client.result(answers)


def test_a_user_gets_only_its_own_keys() -> None:
    store = Secured()
    store.change(Grant(1, 60), Put(b"bob/1", b"", 1))
    with pytest.raises(LoginFailed):
        Client(store, store.other).ask("login", ["alice", b"bob"])
    for alice in (
        Client(store, store.other).authenticate("alice"),
        Client(store, store.other, "alice"),
    ):
        alice.write(alice.session(), 1, Put(b"alice/1", b""))
        for request in (
            ("read", [list(map(plain, Range(b"bob/1"))), None]),
            ("watch", [1, b"alice/", b"", 0]),
            ("keep_alive", 1),
            ("leases", 0),
            ("describe_auth", [3, "bob"]),
        ):
            with pytest.raises(PermissionDenied):
                alice.ask(*request)
        assert alice.ask("describe_auth", [3, "alice"]) == ["alice"]
    with pytest.raises(SessionExpired):
        Client(store, store.other).authenticate("bob").write(
            alice.session(6), 1, Put(b"bob/2", b"")
        )
    alice.ask("watch", [1, b"alice/1", None, 0])
    store.change(revocation("alice"))
    with pytest.raises(PermissionDenied):
        alice.ask("changes", 1)


@pytest.mark.parametrize("saved", [True, False])
def test_a_restarted_member_without_a_majority_keeps_its_log_from_strangers(saved: bool) -> None:
    store = Secured()
    store.change(Put(b"secret", b"the value"))
    store.service.run(3 * SAVE_USERS_US / 1e6 * saved)
    for node in store.service.nodes.values():
        node.kill()
    store.start(store.other)
    store.etcd.connect(store.other)
    nobody, received = Client(store, store.other), b""
    if saved:
        with pytest.raises(LoginRequired):
            nobody.ask("snapshot", True)
        nobody.authenticate("root")
    nobody.ask("snapshot", True)
    while part := nobody.send("snapshot_part", None)[0].value:
        received += part
    assert (b"the value" in received) == saved
    call = store.call(b"", "Snapshot", store.other).request()
    assert (NO_USER if saved else "timed out") in store.result(call)


@pytest.mark.parametrize("step_bytes", [1, restart.STEP_BYTES])
@pytest.mark.parametrize("enabled", [True, False])
def test_a_restart_does_not_bring_back_the_time_before_authentication(
    enabled: bool, step_bytes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    a_restart_does_not_bring_back_the_time_before_authentication(enabled, step_bytes, monkeypatch)


def test_writes_of_members_go_on_while_the_level_rises_and_authentication_begins() -> None:
    store = VirtualStore(1)
    operations = [Put(b"a", b"%d" % n) for n in range(5)]
    asked = [store.ask(2, each) for each in (*operations, *account("root"), ENABLE, Put(b"b", b""))]
    store.run_until(lambda: all(each.ended for each in asked))
    assert [each.error for each in asked] == [None] * len(asked)
    assert store.do(2, Range(b"a"))[0][0][1::3] == (b"4", 5)
    store.do(2, Put(b"c", b""))


def test_attempts_with_one_name_do_not_keep_others_waiting() -> None:
    hashing, running, done = Hashing(VirtualReactor(1).process("member")), list[Any](), list[Any]()
    hashing.run = lambda *job: running.append(job)
    for _ in range(passwords.WAITING_PER_USER_MAX + passwords.THREADS_MAX):
        hashing.add("", lambda: "guess", lambda: True, done.append)
    with pytest.raises(Unavailable):
        hashing.add("", lambda: "guess", lambda: True, done.append)
    hashing.add("bob", lambda: "gone", lambda: False, done.append)
    hashing.add("alice", lambda: "alice", lambda: True, done.append)
    while "alice" not in done:
        assert len(running) == passwords.THREADS_MAX
        job, finished = running.pop(0)
        job()
        finished(None)
    assert done == ["guess"] * (passwords.THREADS_MAX + 1) + ["alice"]


@pytest.mark.parametrize("enabled", [False, True])
def test_a_restarted_member_catches_up_before_it_demands_a_certificate(enabled: bool) -> None:
    store = Secured(enabled=False)
    store.change(Put(b"a", b""), *[ENABLE] * enabled)
    for node in store.service.nodes.values():
        node.kill()
    store.start(store.other)
    store.etcd.connect(store.other)
    assert not store.members[store.other].machine.auth.enabled
    login = store.call(b"", "Authenticate", store.other)
    login.refusal = "no certificate"
    login.request(name="root", password="root")
    client = Client(store, store.other, refusal="no certificate")
    answers = client.send("members", None)
    store.service.run(1)
    assert answers[0].error == UNAVAILABLE and not login.ended
    store.start(store.first)
    assert (store.result(login) == "etcdserver: no certificate") == (not enabled)
    assert bool(login.responses) == enabled
    with pytest.raises(LoginRequired if enabled else PermissionDenied):
        client.ask("members")
