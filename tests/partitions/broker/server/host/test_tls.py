"""TLS contexts from settings, and who is at the other end."""

import re
import socket
import ssl
from datetime import UTC, datetime
from pathlib import Path

import pytest
import trio
import trustme
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
    load_pem_private_key,
)
from cryptography.x509.oid import ExtendedKeyUsageOID
from structlog.testing import capture_logs

from metadata.cluster.settings import InvalidSettings, load_settings
from partitions.broker.ops.warnings import of_certificates
from partitions.broker.security.authorizer import ANONYMOUS, Principal
from partitions.broker.server.host.tls import BrokerTls, ClientTls
from raftlog.engine.network.certificates import EXPIRES_SOON
from raftlog.errors import Misconfigured, PeerFault
from raftlog.host.tls_context import openssl_name, refresh
from raftlog.host.tls_socket import TlsSocket
from tests.kits.node_certificates import issue
from tests.partitions.broker.server.host.certificates import (
    AUTHORITY,
    CA,
    CHAIN,
    KEY,
    SERVER,
    client_context,
    settings,
)

CLIENT = AUTHORITY.issue_cert("client.example", common_name="alice", organization_name="Org")


async def met(tls: ClientTls, client: ssl.SSLContext) -> tuple[Principal, TlsSocket]:
    """The principal of a client, and its side of the connection."""
    mine, theirs = socket.socketpair()
    dialled = TlsSocket(theirs, client, server=False)
    found: list[Principal] = []

    async def accept() -> None:
        secured, principal, _ = await tls.secure(mine)
        secured.close()
        found.append(principal)

    with dialled:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(accept)
            await dialled.shake_hands()
    return found[0], dialled


@pytest.mark.parametrize(
    ("auth", "leaf", "principal"),
    [
        ("none", CLIENT, "User:ANONYMOUS"),
        ("requested", None, "User:ANONYMOUS"),
        ("requested", CLIENT, "User:alice@Org"),
        ("required", CLIENT, "User:alice@Org"),
    ],
)
async def test_a_certificate_names_the_client(
    auth: str, leaf: trustme.LeafCert | None, principal: str
) -> None:
    rules = "RULE:^CN=([^,]+),.*O=([^,]+)$/$1@$2/"
    tls = BrokerTls(settings(ssl__client__auth=auth, ssl__principal__mapping__rules=rules))
    found, _ = await met(tls.clients["CLIENTS"], client_context(leaf))
    assert str(found) == principal


async def test_clients_that_authenticate_need_no_certificate_unless_their_listener_says_so() -> (
    None
):
    sasl = {
        "listener__security__protocol__map": "CLIENTS:SASL_SSL",
        "ssl__client__auth": "requested",
    }
    found, _ = await met(BrokerTls(settings(**sasl)).clients["CLIENTS"], client_context())
    assert found == ANONYMOUS
    own = {"listener__name__clients__ssl__client__auth": "required"}
    tls = BrokerTls(settings(**sasl, **own)).clients["CLIENTS"]
    assert tls.context.current.verify_mode == ssl.CERT_REQUIRED
    assert (await met(tls, client_context(CLIENT)))[0] == ANONYMOUS


async def test_plain_bytes_name_the_protocol_to_use() -> None:
    mine, theirs = socket.socketpair()
    with theirs:
        theirs.sendall(bytes(20))
        with pytest.raises(PeerFault, match=r"needs TLS: set security\.protocol=SSL"):
            await BrokerTls(settings()).clients["CLIENTS"].secure(mine)


def encrypted(password: bytes) -> str:
    key = load_pem_private_key(SERVER.private_key_pem.bytes(), None)
    encryption = BestAvailableEncryption(password)
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, encryption).decode()


def test_an_encrypted_key_needs_its_password() -> None:
    key = encrypted(b"right")
    BrokerTls(settings(ssl__keystore__key=key, ssl__key__password="right"))
    with pytest.raises(Misconfigured, match=r"ssl\.key\.password is wrong"):
        BrokerTls(settings(ssl__keystore__key=key, ssl__key__password="wrong"))
    with pytest.raises(Misconfigured, match=r"needs ssl\.key\.password"):
        BrokerTls(settings(ssl__keystore__key=key))


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"ssl__keystore__key": CLIENT.private_key_pem.bytes().decode()}, "does not belong to"),
        ({"ssl__keystore__key": "-----BEGIN RSA PRIVATE KEY-----\nx"}, "unreadable key"),
        ({"ssl__keystore__key": CHAIN}, "needs a private key"),
        ({"ssl__truststore__certificates": KEY}, "no readable certificate"),
        ({"ssl__truststore__location": "/nowhere", "ssl__truststore__certificates": ""}, "no such"),
        ({"ssl__cipher__suites": "TLS_RSA_WITH_NULL_SHA"}, "no secure cipher suite TLS_RSA"),
        (
            {"ssl__cipher__suites": "TLS_AES_128_GCM_SHA256", "ssl__enabled__protocols": "TLSv1.2"},
            "none for a version",
        ),
    ],
)
def test_what_cannot_be_used_is_refused_by_name(changes: dict[str, str], problem: str) -> None:
    with pytest.raises(Misconfigured, match=problem) as refused:
        BrokerTls(settings(**changes))
    assert str(refused.value).startswith("ssl.")


@pytest.mark.parametrize(
    ("changes", "problem"),
    [
        ({"ssl__keystore__key": ""}, "must be set together"),
        ({"ssl__keystore__type": "JKS"}, "read by Java.*`keytool -importkeystore .*`openssl "),
        ({"ssl__client__auth": "required", "ssl__truststore__certificates": ""}, "truststore"),
        (
            {"security__inter__broker__protocol": "SSL", "ssl__truststore__certificates": ""},
            r"listener\.name\.peer\.ssl\.truststore",
        ),
        ({"peer__listener": "b.example:9093", "peer__secret": ""}, r"peer\.secret"),
        (
            {
                "admin__listener": "127.0.0.1:2",
                "listener__security__protocol__map": "CLIENTS:SSL,ADMIN:SASL_SSL",
            },
            "ADMIN can be",
        ),
        (
            {
                "store__etcd__listener": "127.0.0.1:2",
                "listener__security__protocol__map": "CLIENTS:SSL,ETCD:SASL_SSL",
            },
            "ETCD can be",
        ),
    ],
)
def test_settings_that_lack_something_are_refused(changes: dict[str, str], problem: str) -> None:
    with pytest.raises(InvalidSettings, match=problem):
        settings(**changes)


@pytest.mark.parametrize(
    ("peers", "required"),
    [({"security__inter__broker__protocol": "SSL"}, True), ({}, False)],
)
def test_peers_have_tls_when_there_are_certificates(peers: dict[str, str], required: bool) -> None:
    tls = BrokerTls(settings(**peers)).peers
    assert tls is not None
    assert tls.required is required
    for server in (False, True):
        assert tls.context(server=server).verify_mode == ssl.CERT_REQUIRED


def test_a_broker_without_certificates_has_no_tls() -> None:
    tls = BrokerTls(load_settings(flags={"node.id": "1", "log.dirs": "/d"}))
    assert (tls.clients, tls.peers, tls.admin, tls.etcd) == ({}, None, None, None)


def test_beside_a_secret_etcds_api_needs_certificates_or_loopback() -> None:
    protocols = {"listener__security__protocol__map": "CLIENTS:SSL,ETCD:SSL"}
    auth = {"listener__name__etcd__ssl__client__auth": "required"}
    secret = {"store__secret": "x"}
    remote = {"store__etcd__listener": "b.example:2379"}
    for changes in (secret, secret | protocols, secret | auth):
        with pytest.raises(InvalidSettings, match=r"do not present store\.secret"):
            settings(**changes, **remote)
    settings(**secret, **protocols, **auth, **remote)
    settings(**protocols, **remote)
    settings(**secret, store__etcd__listener="127.0.0.1:2379")


@pytest.mark.parametrize(
    ("java", "openssl"),
    [
        ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", "ECDHE-RSA-AES256-GCM-SHA384"),
        ("TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-ECDSA-CHACHA20-POLY1305"),
        ("TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256", "ECDHE-RSA-AES128-SHA256"),
        ("TLS_DHE_RSA_WITH_AES_128_GCM_SHA256", "DHE-RSA-AES128-GCM-SHA256"),
        ("TLS_RSA_WITH_AES_128_GCM_SHA256", "AES128-GCM-SHA256"),
        ("ECDHE-RSA-AES256-GCM-SHA384", "ECDHE-RSA-AES256-GCM-SHA384"),
    ],
)
def test_cipher_suites_may_have_javas_names(java: str, openssl: str) -> None:
    assert openssl_name(java) == openssl


@pytest.mark.parametrize(
    ("suites", "versions"),
    [
        ("", {"TLSv1.2", "TLSv1.3"}),
        ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", {"TLSv1.2"}),
        ("TLS_AES_128_GCM_SHA256", {"TLSv1.3"}),
        ("TLS_AES_128_GCM_SHA256,ECDHE-ECDSA-AES128-GCM-SHA256", {"TLSv1.2", "TLSv1.3"}),
    ],
)
async def test_only_suites_that_are_listed_are_used(suites: str, versions: set[str]) -> None:
    tls = BrokerTls(settings(ssl__cipher__suites=suites)).clients["CLIENTS"]
    context = tls.context.current
    enabled = range(context.minimum_version, context.maximum_version + 1)
    names = {ssl.TLSVersion.TLSv1_2: "TLSv1.2", ssl.TLSVersion.TLSv1_3: "TLSv1.3"}
    assert {names[ssl.TLSVersion(each)] for each in enabled} == versions
    assert context.options & ssl.OP_NO_RENEGOTIATION


def test_changed_files_are_used_and_broken_ones_are_not(tmp_path: Path) -> None:
    own = tmp_path / "own.pem"
    own.write_text(KEY + CHAIN)
    texts = {"ssl__keystore__key": "", "ssl__keystore__certificate__chain": ""}
    tls = BrokerTls(settings(**texts, ssl__keystore__location=str(own))).clients["CLIENTS"].context
    first = tls.current
    refresh([tls])
    assert tls.current is first
    with capture_logs() as logs:
        for content in ("", KEY, KEY + CHAIN[:200]):
            own.write_text(content)
            refresh([tls])
            refresh([tls])
            assert tls.current is first
    assert len(logs) == 2, "each problem is logged once"
    own.write_bytes(AUTHORITY.issue_cert("localhost").private_key_and_cert_chain_pem.bytes())
    refresh([tls])
    assert tls.current is not first


RENEWALS = {
    "needs the URI quorate:node:1": lambda: issue(AUTHORITY, 2),
    "purpose.*both": lambda: issue(AUTHORITY, 1, usages=[ExtendedKeyUsageOID.SERVER_AUTH]),
    "issuer|signature|authority": lambda: issue(trustme.CA(), 1),
}


@pytest.mark.parametrize("version", ["TLSv1.2", "TLSv1.3"])
@pytest.mark.parametrize("reason", RENEWALS)
def test_a_certificate_that_peers_would_refuse_replaces_no_good_one(reason, version, tmp_path):
    own = tmp_path / "own.pem"
    files = {"ssl__keystore__key": "", "ssl__keystore__certificate__chain": ""}
    SERVER.private_key_and_cert_chain_pem.write_to_path(own)
    tls = BrokerTls(
        settings(ssl__keystore__location=str(own), ssl__enabled__protocols=version, **files)
    )

    def renew(leaf):
        leaf.private_key_and_cert_chain_pem.write_to_path(own)
        contexts = tls.clients["CLIENTS"].context, tls.peers.accepting, tls.peers.dialling
        before = [each.current for each in contexts]
        refresh(contexts)
        (is_used,) = {each.current not in before for each in contexts}
        return is_used, [each.text for each in of_certificates(1, tls.expiries(), 0)]

    assert renew(RENEWALS[reason]()) == (True, []), "the first one was only for clients, too"
    assert renew(issue(AUTHORITY, 1)) == (True, [])
    is_used, (warning,) = renew(RENEWALS[reason]())
    assert not is_used and re.search(reason, warning)
    assert renew(issue(AUTHORITY, 1)) == (True, [])


PUBLIC = trustme.CA()
MIDDLE = PUBLIC.create_child_ca()
PAST, FUTURE = datetime(2020, 1, 1, tzinfo=UTC), datetime(2049, 1, 1, tzinfo=UTC)


def with_files(tmp_path, leaf, **more):
    own, trusted = tmp_path / "own.pem", tmp_path / "ca.pem"
    leaf.private_key_and_cert_chain_pem.write_to_path(own)
    trusted.write_text(CA)
    texts = "ssl.keystore.key", "ssl.keystore.certificate.chain", "ssl.truststore.certificates"
    files = {"ssl.keystore.location": str(own), "ssl.truststore.location": str(trusted)}
    return BrokerTls(settings(**dict.fromkeys(texts, ""), **files, **more)), own, trusted


@pytest.mark.parametrize(
    ("leaf", "reason"),
    [
        (MIDDLE.issue_cert("localhost"), ""),
        (trustme.CA().issue_cert("localhost"), ""),
        (issue(trustme.CA().create_child_ca()), ""),
        (issue(PUBLIC, usages=[ExtendedKeyUsageOID.SERVER_AUTH]), ""),
        (issue(PUBLIC, usages=[ExtendedKeyUsageOID.CLIENT_AUTH]), "purpose"),
        (issue(MIDDLE), "lacks the intermediate"),
        (MIDDLE.issue_cert("localhost", not_after=PAST), "has expired"),
        (PUBLIC.issue_cert("localhost", not_after=PAST), "has expired"),
        (PUBLIC.issue_cert("localhost", not_before=FUTURE), "not yet valid"),
    ],
)
def test_a_certificate_for_clients_is_refused_only_if_certainly_broken(tmp_path, leaf, reason):
    tls, own, _ = with_files(tmp_path, MIDDLE.issue_cert("localhost"))
    context = tls.clients["CLIENTS"].context
    former = context.current
    leaf.private_key_and_cert_chain_pem.write_to_path(own)
    refresh(tls._contexts())
    assert (context.current is former) == bool(context.problem) == bool(reason)
    assert reason in context.problem


def test_a_listener_keeps_the_name_that_it_advertises():
    tls = BrokerTls(settings(**{"advertised.listeners": "CLIENTS://a.example.org:9093"}))
    assert tls.clients["CLIENTS"].context.advertised_hosts == ["a.example.org"]


async def test_a_proxy_header_is_named():
    mine, theirs = socket.socketpair()
    with theirs:
        theirs.sendall(b"PROXY UNKNOWN\r\n")
        with pytest.raises(PeerFault, match="PROXY protocol"):
            await next(iter(BrokerTls(settings()).clients.values())).secure(mine)


def test_a_refused_certificate_is_not_served_through_a_symlink(tmp_path):
    link = tmp_path / "link.pem"
    link.symlink_to("own.pem")
    linked = {"listener.name.clients.ssl.keystore.location": str(link)}
    tls, own, _ = with_files(tmp_path, issue(AUTHORITY, 1), **linked)
    context = tls.clients["CLIENTS"].context
    former = context.current
    issue(PUBLIC, 1).private_key_and_cert_chain_pem.write_to_path(own)
    refresh(tls._contexts())
    assert context.current is former


def test_a_refused_trust_store_is_named_once(tmp_path):
    tls, _, trusted = with_files(tmp_path, issue(AUTHORITY, 1))
    PUBLIC.cert_pem.write_to_path(trusted)
    with capture_logs() as logs:
        refresh(tls._contexts())
    (warning,) = of_certificates(1, tls.expiries(), 0)
    assert "ssl.truststore.location" in warning.text and "keystore" not in warning.text
    assert len(logs) == 1


def test_a_certificate_that_ends_soon_is_logged_once() -> None:
    leaf = AUTHORITY.issue_cert("localhost", not_after=datetime.now(UTC) + EXPIRES_SOON / 2)
    key = leaf.private_key_pem.bytes().decode()
    chain = leaf.cert_chain_pems[0].bytes().decode()
    with capture_logs() as logs:
        given = settings(ssl__keystore__key=key, ssl__keystore__certificate__chain=chain)
        tls = BrokerTls(given).clients["CLIENTS"].context
        refresh([tls])
    assert [line["listener"] for line in logs] == ["CLIENTS", "PEER"]


def test_authentication_needs_no_trusted_certificates_unless_their_listener_verifies_some() -> None:
    own = "listener__name__clients__ssl__client__auth"
    changes = {
        "listener__security__protocol__map": "CLIENTS:SASL_SSL",
        "ssl__truststore__certificates": "",
        "ssl__client__auth": "required",
    }
    settings(**changes, **{own: "none"})
    with pytest.raises(InvalidSettings, match="verifies certificates"):
        settings(**changes, **{own: "required"})


def test_the_first_end_in_a_chain_is_told_and_follows_the_file(tmp_path: Path) -> None:
    keystore = tmp_path / "broker.pem"
    ends = [datetime(year, 1, 1, tzinfo=UTC) for year in (2041, 2042)]
    first, renewed = [AUTHORITY.issue_cert("localhost", not_after=end) for end in ends]
    first.private_key_and_cert_chain_pem.write_to_path(keystore)
    files = {"ssl__keystore__key": "", "ssl__keystore__certificate__chain": ""}
    tls = BrokerTls(settings(ssl__keystore__location=str(keystore), **files))

    def told() -> int | None:
        refresh([tls.clients["CLIENTS"].context])
        (port,) = [each for each in tls.expiries() if each.listener == "CLIENTS"]
        assert port.trusted is not None
        assert port.trusted > ends[1].timestamp()
        return port.own

    assert told() == ends[0].timestamp()
    keystore.write_text("broken")
    assert told() == ends[0].timestamp(), "the former certificate stays in use"
    renewed.private_key_and_cert_chain_pem.write_to_path(keystore)
    assert told() == ends[1].timestamp()
    first.cert_chain_pems[0].write_to_path(keystore, append=True)
    assert told() == ends[0].timestamp()
