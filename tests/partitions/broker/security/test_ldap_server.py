"""What the broker asks an LDAP server."""

from unittest.mock import Mock

import ldap3
import pytest

from partitions.broker.security.ldap_server import LdapServer, filter_for, is_spelled_so
from partitions.broker.security.sasl.exchange import NotReady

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
