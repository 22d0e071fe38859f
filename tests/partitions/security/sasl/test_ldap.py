"""PLAIN with the users of an LDAP server, which is a function here."""

from __future__ import annotations

import pytest

from partitions.security.sasl import ldap
from partitions.security.sasl.exchange import Accepted, Blocking, LoginFailed
from partitions.security.sasl.ldap import REMEMBERED_US, LdapExchange, LdapUsers


class Server:
    """Accepts the password "right" of everybody, and no password, as some servers do."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.now_us = 1
        self.users = LdapUsers(self._is_right, lambda: self.now_us, b"key")

    def _is_right(self, user: str, password: bytes) -> bool:
        self.asked.append(user)
        return password in (b"right", b"")

    def log_in(self, user: str, password: str = "right") -> str:
        """The client's name for the broker."""
        result = LdapExchange(self.users).respond(f"\0{user}\0{password}".encode())
        if isinstance(result, Blocking):
            checked = result.run()
            assert isinstance(checked, Accepted)
            return checked.user
        return result.user


@pytest.fixture
def server() -> Server:
    return Server()


def test_a_login(server: Server) -> None:
    assert server.log_in("alice") == "alice"
    assert server.asked == ["alice"]
    with pytest.raises(LoginFailed, match="refuses"):
        server.log_in("alice", "wrong")


def test_no_password_is_never_right(server: Server) -> None:
    with pytest.raises(LoginFailed):
        server.log_in("alice", "")
    assert server.asked == []


def test_a_password_that_is_not_utf_8_is_refused_here(server: Server) -> None:
    with pytest.raises(LoginFailed, match="not UTF-8"):
        LdapExchange(server.users).respond(b"\0alice\0p\xe4ss")
    assert server.asked == []


def test_a_user_has_one_name(server: Server) -> None:
    assert server.log_in("Alice") == server.log_in("ALICE") == "alice"
    assert server.log_in("José O'Neil") == server.log_in("jose\u0301 o'neil") == "josé o'neil"


@pytest.mark.parametrize("name", ["", " a", "a ", "a  b", "a\u00a0b", "a\u00ad", "a\n"])
def test_names_that_ldap_would_read_in_another_way(server: Server, name: str) -> None:
    with pytest.raises(LoginFailed, match="characters"):
        server.log_in(name)
    assert server.asked == []


def test_the_server_is_not_asked_again_at_once(server: Server) -> None:
    for _ in range(3):
        server.log_in("alice")
    assert len(server.asked) == 1
    with pytest.raises(LoginFailed):
        server.log_in("alice", "wrong")
    server.now_us += REMEMBERED_US
    server.log_in("alice")
    assert len(server.asked) == 3


def test_the_memory_is_limited(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ldap, "REMEMBERED_MAX", 2)
    for name in ("a", "b", "c", "b", "c", "a"):
        server.log_in(name)
    assert server.asked == ["a", "b", "c", "a"]
