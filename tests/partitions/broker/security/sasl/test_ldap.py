"""PLAIN with the users of an LDAP server, which is a function here."""

import pytest

from partitions.broker.security.sasl import ldap
from partitions.broker.security.sasl.exchange import Authenticated, BlockingCheck, SaslFailed
from partitions.broker.security.sasl.ldap import REMEMBERED_US, LdapExchange, LdapUsers


class Server:
    """Accepts the password "right" of everybody, and no password, as some servers do."""

    def __init__(self) -> None:
        self.asked: list[str] = []
        self.now_us = 1
        self.users = LdapUsers(self._is_right, lambda: self.now_us, b"key")

    def _is_right(self, user: str, password: bytes) -> bool:
        self.asked.append(user)
        return password in (b"right", b"")

    def authenticate(self, user: str, password: str = "right") -> str:
        """The client's name for the broker."""
        result = LdapExchange(self.users).respond(f"\0{user}\0{password}".encode())
        if isinstance(result, BlockingCheck):
            checked = result.run()
            assert isinstance(checked, Authenticated)
            return checked.user
        return result.user


@pytest.fixture
def server() -> Server:
    return Server()


def test_an_authentication(server: Server) -> None:
    assert server.authenticate("alice") == "alice"
    assert server.asked == ["alice"]
    with pytest.raises(SaslFailed, match="refuses"):
        server.authenticate("alice", "wrong")


def test_no_password_is_never_right(server: Server) -> None:
    with pytest.raises(SaslFailed):
        server.authenticate("alice", "")
    assert server.asked == []


def test_a_password_that_is_not_utf_8_is_refused_here(server: Server) -> None:
    with pytest.raises(SaslFailed, match="not UTF-8"):
        LdapExchange(server.users).respond(b"\0alice\0p\xe4ss")
    assert server.asked == []


def test_a_user_has_one_name(server: Server) -> None:
    assert server.authenticate("Alice") == server.authenticate("ALICE") == "alice"
    assert (
        server.authenticate("José O'Neil")
        == server.authenticate("jose\u0301 o'neil")
        == "josé o'neil"
    )


@pytest.mark.parametrize("name", ["", " a", "a ", "a  b", "a\u00a0b", "a\u00ad", "a\n"])
def test_names_that_ldap_would_read_in_another_way(server: Server, name: str) -> None:
    with pytest.raises(SaslFailed, match="characters"):
        server.authenticate(name)
    assert server.asked == []


def test_the_server_is_not_asked_again_at_once(server: Server) -> None:
    for _ in range(3):
        server.authenticate("alice")
    assert len(server.asked) == 1
    with pytest.raises(SaslFailed):
        server.authenticate("alice", "wrong")
    server.now_us += REMEMBERED_US
    server.authenticate("alice")
    assert len(server.asked) == 3


def test_the_memory_is_limited(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ldap, "REMEMBERED_MAX", 2)
    for name in ("a", "b", "c", "b", "c", "a"):
        server.authenticate(name)
    assert server.asked == ["a", "b", "c", "a"]
