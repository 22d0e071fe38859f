"""Checks of permissions, which the store must pass and its mutants must fail."""

from typing import Any

import pytest

from metadata.store import errors
from metadata.store.auth import changes
from metadata.store.auth.changes import MEMBER, Actor, AddToken, ChangeAuth, RequestUser
from metadata.store.errors import LoginRequired, PermissionDenied, SessionExpired
from metadata.store.operations import Grant, OpenSession, Operation, Put, Revoke
from metadata.store.state.machine import (
    StoreMachine,
    checked_write,
    encode_entry,
    encode_write,
    with_actor,
)
from raftlog.types import LogPosition
from tests.metadata.store.security.users import ENABLE, account

ALICE, BOB, ROOT = RequestUser("alice"), RequestUser("bob"), RequestUser("root")


class Machine:
    """Applies writes of one session, as any actor."""

    def __init__(self, level: int = 2) -> None:
        self.state, self.level, self._number = StoreMachine(), level, 0
        self.session = self.write(0, 1, OpenSession(), None)

    def write(self, session: int, number: int, operation: Operation, actor: Actor) -> Any:
        answers: list[Any] = []
        self.state.on_answer = lambda *given: answers.append(given[-1])
        write = encode_write(session, number, 1, operation)
        write = write if actor is None else with_actor(write, actor)
        checked_write(write, forwarded=True)
        self.state.apply(encode_entry([write], self.level), LogPosition(1, 1, 0))
        ((_, error, value),) = answers
        if error:
            raise errors.decode(error)
        return value

    def do(self, actor: Actor, *operations: Operation) -> None:
        for operation in operations:
            self._number += 1
            self.write(self.session, self._number, operation, actor)


def secured() -> Machine:
    machine = Machine()
    machine.do(None, *account("root"), *account("alice"), *account("bob"), ENABLE)
    return machine


def a_lease_is_used_only_by_who_may_write_its_keys() -> None:
    for other in (ROOT, MEMBER):
        machine = secured()
        machine.do(ALICE, Grant(1, 9), Put(b"alice/1", b"", 1), Put(b"alice/2", b"", 1))
        with pytest.raises(PermissionDenied):
            machine.do(BOB, Put(b"bob/1", b"", 1))
        machine.do(other, Put(b"secret", b"", 1))
        for operation in (Revoke(1), Put(b"alice/3", b"", 1)):
            with pytest.raises(PermissionDenied):
                machine.do(ALICE, operation)


def an_authentication_ends_with_its_password_or_its_user() -> None:
    again = account("alice")[0]
    for change in (
        [again._replace(action=changes.SET_PASSWORD)],
        [ChangeAuth(changes.REMOVE_USER, "alice"), again],
    ):
        machine = secured()
        alice = RequestUser("alice", machine.state.auth.users["alice"].generation)
        machine.do(alice, Grant(1, 9))
        machine.do(ROOT, *change)
        with pytest.raises(LoginRequired):
            machine.do(alice, Grant(2, 9))
        with pytest.raises(errors.LoginFailed):
            machine.do(MEMBER, AddToken(bytes(32), *alice[:2], 0))


def a_session_belongs_to_its_user() -> None:
    machine = secured()
    alice, root = RequestUser("alice", relayed=False), RequestUser("root", relayed=False)
    session = machine.write(0, 7, OpenSession(), alice)
    machine.write(session, 1, Put(b"alice/1", b"", previous=True), alice)
    machine.state.restore(b"".join(machine.state.snapshot()))
    for foreign in (session, machine.session):
        with pytest.raises(SessionExpired):
            machine.write(foreign, 1, Grant(1, 9), root)
    with pytest.raises(LoginRequired):
        machine.write(session, 1, Grant(1, 9), None)
    machine.write(session, 2, Grant(1, 9), alice)


def the_id_of_a_session_depends_on_what_its_client_has_drawn() -> None:
    ids = [Machine().write(0, drawn, OpenSession(), None) for drawn in range(20)]
    assert len({each >> 32 for each in ids}) == len(ids)
    machine = Machine()
    assert machine.write(0, 1, OpenSession(), None) != machine.session
