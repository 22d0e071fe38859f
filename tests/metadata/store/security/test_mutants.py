"""The tests of authentication notice when one of its rules is left out."""

from collections.abc import Callable
from typing import Any

import pytest

from metadata.store.auth.permissions import KeyPermissions
from metadata.store.auth.restart import UnappliedUsers
from metadata.store.etcd.services.backend import EtcdBackend
from metadata.store.etcd.services.watches import WatchStream
from metadata.store.state.machine import StoreMachine
from metadata.store.state.sessions import SessionTable
from tests.metadata.store.security.permission_checks import (
    a_lease_is_used_only_by_who_may_write_its_keys,
    a_session_belongs_to_its_user,
    an_authentication_ends_with_its_password_or_its_user,
    the_id_of_a_session_depends_on_what_its_client_has_drawn,
)
from tests.metadata.store.security.service_checks import (
    a_member_that_is_behind_does_not_answer_without_authentication,
    a_restart_does_not_bring_back_the_time_before_authentication,
    watches_and_waits_end_with_the_permissions,
)

_limited, _open = KeyPermissions._limited, SessionTable.open


def without_generation(self: KeyPermissions, actor: Any) -> Any:
    return _limited(self, actor._replace(generation=0) if isinstance(actor, tuple) else actor)


def checked_before_the_wait(self: EtcdBackend, call: Any, serve: Any, request: Any) -> None:
    self.when_current(call, lambda: serve(call, request))


def anonymous_as_member(self: StoreMachine, actor: Any, *write: Any) -> Any:
    return self._write(*write, actor)  # type: ignore[call-arg]


def restarted() -> None:
    with pytest.MonkeyPatch.context() as patch:
        a_restart_does_not_bring_back_the_time_before_authentication(True, 1, patch)


BEHIND = a_member_that_is_behind_does_not_answer_without_authentication
MUTANTS: dict[str, tuple[type, str, Any, Callable[[], None]]] = {
    "a write is only checked by the member that got it": (
        StoreMachine,
        "_write_as",
        anonymous_as_member,
        BEHIND,
    ),
    "permissions are checked before a member is current": (
        EtcdBackend,
        "confirmed",
        checked_before_the_wait,
        BEHIND,
    ),
    "a restarted member trusts the users of its snapshot": (
        UnappliedUsers,
        "exist",
        lambda *_: False,
        restarted,
    ),
    "a watch keeps its permissions": (
        WatchStream,
        "_refusal",
        lambda *_: "",
        watches_and_waits_end_with_the_permissions,
    ),
    "an authentication outlives its password": (
        KeyPermissions,
        "_limited",
        without_generation,
        an_authentication_ends_with_its_password_or_its_user,
    ),
    "a lease is anybody's": (
        KeyPermissions,
        "_check_lease",
        lambda *_: None,
        a_lease_is_used_only_by_who_may_write_its_keys,
    ),
    "a session is anybody's": (
        SessionTable,
        "check_owner",
        lambda *_: None,
        a_session_belongs_to_its_user,
    ),
    "ids of sessions are counted": (
        SessionTable,
        "open",
        lambda self, *_: _open(self, 0),
        the_id_of_a_session_depends_on_what_its_client_has_drawn,
    ),
}


@pytest.mark.parametrize("name", MUTANTS)
def test_a_mutant_is_noticed(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    *change, test = MUTANTS[name]
    monkeypatch.setattr(*change)
    with pytest.raises((AssertionError, pytest.fail.Exception)):
        test()
