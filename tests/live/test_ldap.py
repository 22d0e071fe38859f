"""PLAIN with the users of a real LDAP server."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from confluent_kafka import KafkaException

from partitions.broker.security.ldap_server import ENTRIES_MAX, LdapServer
from partitions.broker.security.sasl.exchange import NotReady, SaslFailed
from partitions.broker.security.sasl.ldap_entries import LdapSearch, by_dn, by_search
from tests.kits.live.directory_server import (
    FAILURES_MAX,
    NEEDED,
    SLAPD,
    DirectoryServer,
    directory_server,
)
from tests.kits.live.sasl_broker import sasl_broker
from tests.kits.live.waiting import wait_for
from tests.live.logins import PATIENCE_S, confluent, with_aiokafka, with_kafka_python

pytestmark = [pytest.mark.live, pytest.mark.skipif(SLAPD is None, reason=NEEDED)]

ALICE = "uid=alice,ou=people,dc=example,dc=org"
BASE = "dc=example,dc=org"
ACCOUNT = f"cn=broker,{BASE}"
BY_DN = ("sasl.plain.ldap.dn=uid={},ou=people,dc=example,dc=org",)
BY_SEARCH = (
    f"sasl.plain.ldap.user.search.base={BASE}",
    f"sasl.plain.ldap.bind.dn={ACCOUNT}",
    "sasl.plain.ldap.bind.password=searcher",
)


@pytest.fixture
def directory(tmp_path: Path) -> Iterator[DirectoryServer]:
    with directory_server(tmp_path) as made:
        yield made


@pytest.mark.parametrize("url", ["plain", "secure"])
def test_encrypted_connections(directory: DirectoryServer, url: str) -> None:
    address = getattr(directory, url)
    server = LdapServer(address, str(directory.ca), start_tls=True)
    assert server.bind(ALICE, b"right")
    assert not server.bind(ALICE, b"wrong")
    assert not server.bind(ALICE.replace("alice", "carol"), b"right")
    invisible = "\u00ad".encode()
    assert not server.bind(ALICE, invisible), "it is not the same as no password"
    with pytest.raises(NotReady, match="invalidDNSyntax"):
        server.bind("alice", b"right")
    with pytest.raises(NotReady, match="CERTIFICATE_VERIFY_FAILED"):
        LdapServer(address, None, start_tls=True).bind(ALICE, b"right")


def test_searches(directory: DirectoryServer) -> None:
    server = LdapServer(directory.secure, str(directory.ca), start_tls=True)
    search = LdapSearch(BASE, "(uid={})", ACCOUNT, "searcher")
    assert server.search(search, "alice") == [ALICE]
    assert server.search(search, "carol") == [f"cn=Carol,ou=people,{BASE}"]
    assert server.search(search, "nobody") == server.search(search, "al*") == []
    assert len(server.search(search, "twin")) == ENTRIES_MAX, "there are three"
    assert not server.bind(BASE, b"right")
    with pytest.raises(NotReady, match="the broker's own credentials: invalidCredentials"):
        server.search(search._replace(password="wrong"), "alice")
    with pytest.raises(NotReady, match="search for users: noSuchObject"):
        server.search(search._replace(base=f"ou=nowhere,{BASE}"), "alice")
    assert server.search(LdapSearch(BASE, "(uid={})"), "alice") == [], (
        "anonymous clients see nothing"
    )


def test_a_disabled_account_is_gone_and_a_locked_one_is_not(directory: DirectoryServer) -> None:
    server = LdapServer(directory.plain, None, start_tls=False)
    search = LdapSearch(BASE, "(uid={})", ACCOUNT, "searcher")
    assert server.search(search, "gone") == server.values(search, "gone", "memberOf") == []
    assert not server.bind_again(ALICE.replace("alice", "gone"), b"right", search)
    assert not server.bind_again(ALICE, b"a former password", search)
    for _ in range(FAILURES_MAX):
        server.bind(ALICE, b"wrong")
    assert not server.bind(ALICE, b"right")
    assert server.search(search, "alice") == [ALICE]
    assert server.bind_again(ALICE, b"right", search)


def test_names_and_filters_as_directories_have_them(directory: DirectoryServer) -> None:
    server = LdapServer(directory.secure, str(directory.ca), start_tls=True)
    unit = rf"ou=R&D (Zürich\, CH),{BASE}"
    assert by_dn(server, f"cn={{}},{unit}")("o'neil, jo (ext)", b"right")

    def authenticates(user: str, base: str = BASE, wanted: str = "(uid={})") -> bool:
        return by_search(server, LdapSearch(base, wanted, ACCOUNT, "searcher"))(user, b"right")

    for base in (unit, "DC=example, DC=org", f'ou="R&D (Zürich, CH)",{BASE}'):
        assert authenticates("josé", base)
    for wanted in (
        "(&(objectClass=*)(|(uid={})(mail={}@example.org))(!(sn=x*y)))",
        "(& (uid={}) (sn=O) )",
        r"(&(uid={})(seeAlso=cn=a\5c, b,dc=example,dc=org))",
        r"(&(uid={})(cn=*\28ext\29))",
        r"(&(uid={})(ou:dn:=R&D \28Zürich, CH\29))",
        "(&(uid:caseIgnoreMatch:={})(sn:2.5.13.5:=O))",
    ):
        assert authenticates("josé", wanted=wanted), wanted
    assert authenticates("jo+a~=b")
    for other in ("\uff4aosé", "jos*", "josé)(sn=o"):  # the server takes the first one for josé
        with pytest.raises(SaslFailed, match="no such user"):
            authenticates(other)


@pytest.mark.parametrize("entries", [BY_DN, BY_SEARCH], ids=["dn", "search"])
def test_clients(
    directory: DirectoryServer, entries: tuple[str, ...], tmp_path_factory: pytest.TempPathFactory
) -> None:
    settings = (
        "sasl.enabled.mechanisms=PLAIN",
        f"sasl.plain.ldap.url={directory.secure}",
        *entries,
        f"listener.name.closed.plain.sasl.plain.ldap.ca.location={directory.ca}",
    )
    with sasl_broker(tmp_path_factory.mktemp("broker"), *settings) as broker:
        for connect in (with_aiokafka, with_kafka_python):
            connect(broker.closed, "PLAIN", "right")
        for user, password in (("alice", "wrong"), ("bob", "right"), ("alice,ou=x", "right")):
            errors: list[str] = []
            client = confluent(broker.closed, "PLAIN", password, errors, user)
            with pytest.raises(KafkaException):
                client.list_topics(timeout=2)
            client.poll(0)
            assert "not accepted" in errors[0]
        directory.stop()
        client = confluent(broker.closed, "PLAIN", "hunter2", [], "bob")
        reason = f"the LDAP server {directory.secure} does not answer"
        wait_for(lambda: client.poll(0) or reason in broker.log.read_text(), PATIENCE_S, reason)
        for secret in ("hunter2", "searcher"):
            assert secret not in broker.log.read_text()
