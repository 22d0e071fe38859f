"""Users, roles and permissions in the replicated state."""

from itertools import product
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from metadata.store import errors
from metadata.store.auth import changes, table
from metadata.store.auth.changes import MEMBER, AddToken, ChangeAuth
from metadata.store.auth.permissions import Ranges
from metadata.store.errors import InvalidRequest, LoginRequired, PermissionDenied, SessionExpired
from metadata.store.etcd import snapshots as etcd_files
from metadata.store.operations import (
    EQUAL,
    AddMember,
    Compact,
    Compare,
    Delete,
    Grant,
    Operation,
    Put,
    Range,
    Revoke,
    Txn,
)
from metadata.store.snapshots import successor
from metadata.store.state.leases import LeaseTable
from metadata.store.state.machine import StoreMachine, checked_write, encode_write, with_actor
from metadata.store.state.rows import VERSION
from tests.metadata.store.security.permission_checks import (
    ALICE,
    BOB,
    ROOT,
    Machine,
    a_lease_is_used_only_by_who_may_write_its_keys,
    a_session_belongs_to_its_user,
    an_authentication_ends_with_its_password_or_its_user,
    secured,
    the_id_of_a_session_depends_on_what_its_client_has_drawn,
)
from tests.metadata.store.security.users import revocation

KEYS = st.lists(st.sampled_from([b"\0", b"a", b"b"]), min_size=1, max_size=2).map(b"".join)
RANGES = st.tuples(KEYS, st.none() | st.just(b"") | KEYS).filter(lambda r: not r[1] or r[0] < r[1])
ALL_KEYS = [
    b"".join(each) for size in (1, 2, 3) for each in product([b"\0", b"a", b"b", b"c"], repeat=size)
]


@given(st.lists(RANGES, max_size=4), RANGES)
def test_ranges_cover_what_their_keys_do(granted: list[Any], wanted: Any) -> None:
    def keys(key: bytes, end: bytes | None) -> set[bytes]:
        return {key} if end is None else {k for k in ALL_KEYS if key <= k and (not end or k < end)}

    covered = set[bytes]().union(*[keys(*each) for each in granted])
    assert Ranges(granted).covers(*wanted) == (keys(*wanted) <= covered)


def test_a_write_needs_the_permissions_for_all_its_parts() -> None:
    machine, mine, theirs = secured(), b"alice/1", b"bob/1"
    writes = ChangeAuth(changes.GRANT_PERMISSION, role="alice", key=b"w", access=changes.WRITE)
    machine.do(ROOT, writes)
    machine.do(
        ALICE, Put(mine, b""), Put(b"w", b""), Delete(b"alice/", b"alice0", True), Grant(1, 9)
    )
    denied: tuple[Operation, ...] = (
        *(Put(theirs, b""), Delete(b"alice/", b"alice1"), Delete(mine, b"")),
        *(Put(b"w", b"", previous=True), Delete(b"w", previous=True)),
        Txn((Compare(theirs, None, VERSION, EQUAL, 0),), (Put(mine, b""),)),
        Txn((), (Put(mine, b""),), (Txn((), (), (Range(theirs),)),)),
        *(Compact(2), AddMember("host:1"), ChangeAuth(changes.DISABLE)),
    )
    before = machine.state.keys.revision
    for operation in denied:
        with pytest.raises(PermissionDenied):
            machine.do(ALICE, operation)
    with pytest.raises(LoginRequired):
        machine.do(None, Put(mine, b""))
    assert machine.state.keys.revision == before
    machine.do(ROOT, revocation("alice"))
    with pytest.raises(PermissionDenied):
        machine.do(ALICE, Put(mine, b""))


def test_a_lease_is_used_only_by_who_may_write_its_keys() -> None:
    a_lease_is_used_only_by_who_may_write_its_keys()


def test_a_keep_alive_in_the_middle_of_a_write_changes_no_later_check() -> None:
    state = secured().state
    permissions, leases = state.permissions, state.keys.leases
    leases.grant(1, 9)
    permissions.check_operation(BOB, Put(b"bob/1", b"", 1), leases)
    permissions.check_renewal(ALICE, 1, leases)
    leases.move(b"bob/1", 0, 1)
    with pytest.raises(PermissionDenied):
        permissions.check_operation(ALICE, Revoke(1), leases)


def test_the_keys_of_a_lease_are_not_read_for_every_put(monkeypatch: pytest.MonkeyPatch) -> None:
    machine, reads = secured(), list[int]()
    monkeypatch.setattr(LeaseTable, "keys", lambda self, lease: reads.append(lease) or [])
    machine.do(ALICE, Grant(1, 9), *[Put(b"alice/%d" % n, b"", 1) for n in range(20)])
    assert reads == [1]


def test_an_authentication_ends_with_its_password_or_its_user() -> None:
    an_authentication_ends_with_its_password_or_its_user()


def test_a_session_belongs_to_its_user() -> None:
    a_session_belongs_to_its_user()


def test_the_id_of_a_session_depends_on_what_its_client_has_drawn() -> None:
    the_id_of_a_session_depends_on_what_its_client_has_drawn()


def test_counted_sessions_only_repeat_their_answers_at_level_2() -> None:
    machine = Machine(level=1)
    assert machine.session == 1
    answer = machine.write(1, 1, Delete(b"a"), None)
    machine.level = 2
    assert machine.write(1, 1, Delete(b"a"), None) == answer
    for session, certain in ((1, True), (2, False)):
        with pytest.raises(SessionExpired) as refused:
            machine.write(session, 2, Put(b"a", b""), None)
        assert refused.value.never_applied == certain


def test_a_client_cannot_name_an_actor_or_store_a_password() -> None:
    with pytest.raises(InvalidRequest):
        checked_write(with_actor(encode_write(1, 1, 1, Put(b"a", b"")), MEMBER))
    for password in (b"plain words", b"$2a$31$" + b"a" * 53):
        with pytest.raises(InvalidRequest, match="not a bcrypt hash") as refused:
            checked_write(encode_write(1, 1, 1, ChangeAuth(changes.ADD_USER, "a", "", password)))
        assert "plain" not in str(refused.value)


def test_users_roles_and_tokens_have_bounds(monkeypatch: pytest.MonkeyPatch) -> None:
    machine = secured()
    monkeypatch.setattr(table, "BYTES_MAX", 2_000)
    monkeypatch.setattr(table, "TOKENS_MAX", 2)
    large = ChangeAuth(changes.GRANT_PERMISSION, role="bob", key=b"k" * 800)
    machine.do(ROOT, large)
    with pytest.raises(errors.TooLarge):
        machine.do(ROOT, large._replace(role="alice"))
    machine.do(ROOT, ChangeAuth(changes.REMOVE_ROLE, role="bob"), large._replace(role="alice"))
    generation = machine.state.auth.users["bob"].generation
    machine.do(MEMBER, *[AddToken(bytes([n]) * 32, "bob", generation, 0) for n in range(3)])
    assert [digest[0] for digest in machine.state.auth.tokens] == [1, 2]


def test_users_survive_snapshots_and_restores() -> None:
    machine = secured()
    auth = machine.state.auth
    machine.do(ROOT, ChangeAuth(changes.ADD_USER, "certified"))
    machine.do(MEMBER, AddToken(bytes(32), "bob", auth.users["bob"].generation, 0))
    copy = StoreMachine()
    copy.restore(b"".join(machine.state.snapshot()))
    assert copy.auth.captured() == auth.captured()
    file = b"".join([part for _, part in etcd_files.saved(machine.state.keys, auth)])
    for saved in (copy, etcd_files.read(file)):
        new = StoreMachine()
        new.restore(b"".join(successor(saved).snapshot()))
        assert (new.auth.enabled, new.auth.roles, new.auth.tokens) == (True, auth.roles, {})
        users = [
            {name: (it.password, it.roles) for name, it in each.users.items()}
            for each in (new.auth, auth)
        ]
        assert users[0] == users[1]
