"""What the broker asks an LDAP server."""

from unittest.mock import Mock

import ldap3
import pytest

from partitions.broker.security.ldap_server import LdapServer, filter_for, is_spelled_so
from partitions.broker.security.sasl.exchange import NotReady
from partitions.broker.security.sasl.ldap_entries import LdapSearch

CONSTRAINT_VIOLATION, BUSY = 19, 51


def test_names_cannot_change_the_filter() -> None:
    assert filter_for("(|(uid={})(mail={}))", "alice") == "(|(uid=alice)(mail=alice))"
    assert filter_for("(uid={})", "*)(a=\\\0") == r"(uid=\2a\29\28a\3d\5c\00)"


def test_an_entry_has_one_spelling_where_the_server_ignores_accents() -> None:
    template = "(|(uid={})(mail={}@example.org))"
    for stored, other in (("José", "jose"), ("Jose", "josé")):
        for attributes in (
            {"uid": [stored.encode()]},
            {"mail": [f"{stored}@example.org".encode()]},
        ):
            assert is_spelled_so(template, stored.lower(), attributes)
            assert not is_spelled_so(template, other, attributes)
    assert is_spelled_so(template, "jose", {"uid": []}), "the broker may search but not read"
    assert not is_spelled_so(template, "josé", {"uid": []})


def test_a_locked_account_is_refused_and_a_busy_server_is_an_outage(monkeypatch) -> None:
    connection = Mock(result={"result": CONSTRAINT_VIOLATION, "description": "a text"})
    monkeypatch.setattr(ldap3, "Connection", lambda *_, **__: connection)
    server = LdapServer("ldap://127.0.0.1:1", None, start_tls=False)
    assert not server.bind("uid=bob", b"secret")
    connection.result["result"] = BUSY
    with pytest.raises(NotReady):
        server.bind("uid=bob", b"secret")


SEARCH = LdapSearch("dc=example", "(uid={})")
INVALID_CREDENTIALS = 49


def server_with(monkeypatch, state, code=0, message=""):
    """Bob's entry has the attributes `state`, and a bind as Bob ends with `code`."""
    attributes = {"memberOf": [b"cn=a"]} | {name: [value] for name, value in state.items()}
    entry = {"type": "searchResEntry", "dn": "uid=bob", "raw_attributes": attributes}

    def connect(server, dn, *_, **__):
        result = {"result": code if dn else 0, "description": "", "message": message}
        return Mock(result=result, response=[entry])

    monkeypatch.setattr(ldap3, "Connection", connect)
    return LdapServer("ldap://127.0.0.1:1", None, start_tls=False)


@pytest.mark.parametrize(
    ("state", "exists"),
    [
        ({"userAccountControl": b"512"}, True),
        ({"userAccountControl": b"528"}, True),  # locked out
        ({"userAccountControl": b"514"}, False),
        ({"useraccountcontrol": b"66050"}, False),
        ({"nsAccountLock": b"FALSE"}, True),
        ({"nsAccountLock": b"TRUE"}, False),
        ({"pwdAccountLockedTime": b"20260101120000Z"}, True),
        ({"pwdAccountLockedTime": b"000001010000Z"}, False),
    ],
)
def test_a_disabled_account_is_not_found(monkeypatch, state, exists) -> None:
    server = server_with(monkeypatch, state)
    assert server.search(SEARCH, "bob") == ["uid=bob"] * exists
    assert server.values(SEARCH, "bob", "memberOf") == [[b"cn=a"]] * exists


@pytest.mark.parametrize(
    ("state", "code", "message", "stays"),
    [
        ({}, CONSTRAINT_VIOLATION, "", True),
        ({"nsAccountLock": b"true"}, CONSTRAINT_VIOLATION, "", False),
        ({}, INVALID_CREDENTIALS, "AcceptSecurityContext error, data 775, v4563", True),
        ({}, INVALID_CREDENTIALS, "AcceptSecurityContext error, data 533, v4563", False),
        ({}, INVALID_CREDENTIALS, "", False),
    ],
)
def test_only_a_lock_excuses_a_refused_bind(monkeypatch, state, code, message, stays) -> None:
    server = server_with(monkeypatch, state, code, message)
    assert server.bind_again("uid=bob", b"secret", SEARCH) == stays
