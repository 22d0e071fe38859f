"""Searches for users, then authenticates as the entry that was found."""

import pytest

from partitions.broker.security.sasl.exchange import SaslFailed
from partitions.broker.security.sasl.ldap_entries import LdapSearch, by_dn, by_search

BASE = "dc=example"


class Directory:
    """Two people have the name "bob". Every entry accepts "right", also that of the base."""

    def __init__(self) -> None:
        self.bound: list[str] = []

    def bind(self, dn: str, password: bytes) -> bool:
        self.bound.append(dn)
        return password == b"right"

    def search(self, search: LdapSearch, user: str) -> list[str]:
        assert search.base == BASE
        return {"alice": ["cn=Alice"], "bob": ["cn=Bob", "cn=Robert"]}.get(user, [])


@pytest.fixture
def directory() -> Directory:
    return Directory()


def test_a_template(directory: Directory) -> None:
    assert by_dn(directory, "uid={},ou=people")("alice", b"right")
    assert directory.bound == ["uid=alice,ou=people"]


def test_the_only_entry(directory: Directory) -> None:
    is_right = by_search(directory, LdapSearch(BASE, "(uid={})"))
    assert is_right("alice", b"right")
    assert not is_right("alice", b"wrong")
    assert directory.bound == ["cn=Alice", "cn=Alice"]


@pytest.mark.parametrize(("user", "reason"), [("carol", "no such user"), ("bob", "several")])
def test_no_entry_or_several(directory: Directory, user: str, reason: str) -> None:
    with pytest.raises(SaslFailed, match=reason):
        by_search(directory, LdapSearch(BASE, "(uid={})"))(user, b"right")
    assert directory.bound == [BASE], "it takes as long as a wrong password"


def test_names_cannot_change_the_dn(directory: Directory) -> None:
    by_dn(directory, "cn={},ou=people")('#a, ou=b+c\\2c";<>', b"right")
    by_dn(directory, "EXAMPLE\\{}")("o'neil, jo", b"right")
    assert directory.bound == [
        r"cn=\23a\2c ou\3db\2bc\5c2c\22\3b\3c\3e,ou=people",
        r"EXAMPLE\o'neil, jo",
    ]


@pytest.mark.parametrize(
    ("template", "user"),
    [("{}", "cn=a,dc=b"), ("{}", "example\\a"), ("{}", "example.org/a"), ("uid={}", "josé")],
)
def test_names_that_may_be_another_users(directory: Directory, template: str, user: str) -> None:
    with pytest.raises(SaslFailed):
        by_dn(directory, template)(user, b"right")
    assert directory.bound == []
