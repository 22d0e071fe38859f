"""Checks of authentication, which the store must pass and its mutants must fail."""

from typing import Any

import pytest

from metadata.store.auth import restart
from metadata.store.errors import LoginRequired
from metadata.store.member import SAVE_USERS_US
from metadata.store.operations import Put, Range
from tests.metadata.store.security.users import ENABLE, Client, Secured, account, revocation

NO_USER, DENIED = "etcdserver: user name is empty", "etcdserver: permission denied"


def a_member_that_is_behind_does_not_answer_without_authentication() -> None:
    store = Secured(enabled=False)
    client = Client(store, store.other)
    with store.behind():
        store.do(store.first, ENABLE)
        store.do(store.first, Put(b"secret", b"1"))
        calls = [
            store.call(b"", "Range", store.other).request(key=b"secret"),
            store.call(b"", "Txn", store.other).request(
                success=[{"request_range": {"key": b"secret"}}]
            ),
            store.call(b"", "Snapshot", store.other).request(),
            store.call(b"", "MemberList", store.other).request(linearizable=True),
            store.call(b"", "UserList", store.other).request(),
        ]
        put = store.call(b"", "Put", store.other).request(key=b"secret")
        watch = store.call(b"", "Watch", store.other).request(create_request={"key": b"secret"})
        asked = [
            client.send("read", [list(map(plain, Range(b"secret"))), 0]),
            client.send("snapshot", None),
        ]
        assert not store.members[store.other].machine.auth.enabled
    assert [store.result(call) for call in (*calls, put)] == [NO_USER] * 6
    for answers in asked:
        with pytest.raises(LoginRequired):
            client.result(answers)
    assert [(each.canceled, len(each.events)) for each in watch.responses] == [
        (False, 0),
        (True, 0),
    ]


def plain(field: Any) -> Any:
    return list(field) if type(field) is tuple else field


def watches_and_waits_end_with_the_permissions() -> None:
    store = Secured()
    token = store.token("alice")
    assert store.request(token, "Lock", name=b"bob") == DENIED
    assert store.request(token, "Leader", name=b"bob") == DENIED
    held = store.request(token, "Lock", name=b"alice").key
    lock = store.call(token, "Lock").request(name=b"alice")
    observe = store.call(token, "Observe").request(name=b"alice")
    watch = store.call(token, "Watch").request(create_request={"key": held})
    keys = store.members[store.first].machine.keys
    store.run_until(lambda: len(keys) == 2 and bool(observe.responses))
    store.change(revocation("alice"))
    store.request(store.token("root"), "Unlock", key=held)
    assert [store.result(lock), store.result(observe)] == [DENIED, DENIED]
    assert [(each.cancel_reason[-17:], len(each.events)) for each in watch.responses[1:]] == [
        ("permission denied", 0)
    ]
    store.run_until(lambda: not len(keys))


def a_restart_does_not_bring_back_the_time_before_authentication(
    enabled: bool, step_bytes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(restart, "STEP_BYTES", step_bytes)
    store = Secured(enabled=False)
    store.change(Put(b"secret", b"the value"), *account("carol"))
    store.service.run(3 * SAVE_USERS_US / 1e6)
    store.change(Put(b"a", b""), *[ENABLE] * enabled, Put(b"b", b""))
    for node in store.service.nodes.values():
        node.kill()
    store.start(store.other)
    store.etcd.connect(store.other)
    assert not store.members[store.other].machine.auth.enabled
    nobody = Client(store, store.other)
    read = store.call(b"", "Range", store.other).request(key=b"secret", serializable=True)
    watch = store.call(b"", "Watch", store.other)
    watch.request(create_request={"key": b"secret", "start_revision": 1})
    asked = [
        nobody.send("read", [list(map(plain, Range(b"secret"))), None]),
        nobody.send("watch", [1, b"secret", None, 1]),
    ]
    nobody.ask("snapshot", True)
    store.service.run(1)
    assert not any([read.responses, watch.responses, *asked])
    assert bool(nobody.send("snapshot_part", None)[0].value) == (not enabled)
    if enabled:
        store.start(store.first)
        assert store.result(read) == NO_USER
        for answers in asked:
            with pytest.raises(LoginRequired):
                nobody.result(answers)
        store.run_until(lambda: any(each.canceled for each in watch.responses))
        assert not any(each.events for each in watch.responses)
