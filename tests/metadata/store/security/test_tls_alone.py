"""On a network, TLS alone admits only clients with a certificate, until there are users."""

import json
import ssl
from contextlib import closing
from http.client import HTTPSConnection

import pytest

from metadata import LoginRequired, PermissionDenied, Tls, blocking
from metadata.store.host.certificate_rule import CertificateRule
from tests.kits.mutants import caught
from tests.kits.store.certificates import Certificates
from tests.metadata.store.security.addresses import addresses

pytestmark = pytest.mark.live

WHY = "has presented no certificate.*--unsafe-open"
KEY = {"key": "YQ=="}


@pytest.fixture
def address(monkeypatch):
    """It is on loopback, but counts as one that other machines reach."""
    for module in ("opening", "etcd"):
        monkeypatch.setattr(f"metadata.store.host.{module}.is_loopback", lambda host: False)
    return addresses(1)[0]


@pytest.fixture
def certificates(tmp_path):
    return Certificates(tmp_path / "certificates")


def gateway(url, certificates, own=None):
    context = ssl.create_default_context(cafile=certificates.ca)
    if own is not None:
        context.load_cert_chain(own.cert_file, own.key_file)
    return closing(HTTPSConnection(url.removeprefix("https://"), context=context, timeout=60))


def post(connection, path, fields, token=""):
    connection.request("POST", f"/v3/{path}", json.dumps(fields), {"Authorization": token})
    return json.load(connection.getresponse())


def enable_users(store):
    store.add_user("root", "root's")
    store.grant_role("root", "root")
    store.enable_auth()


def test_the_own_port_follows_authentication(tmp_path, address, certificates):
    bare = Tls(trusted_ca_file=certificates.ca)
    with (
        blocking.open(tmp_path / "m", address, tls=certificates.member(), timeout=60) as member,
        blocking.connect(address, tls=bare, timeout=60) as nobody,
        blocking.connect(address, tls=certificates.client("root"), timeout=60) as certified,
        blocking.connect(address, tls=bare, user="root", password="root's", timeout=60) as root,
    ):
        certified.put("a", "1")
        for client in (nobody, root):
            with pytest.raises(PermissionDenied, match=WHY):
                client.get("a")
            with pytest.raises(PermissionDenied, match=WHY):
                client.delete("a")
        enable_users(certified)
        assert root.count(prefix="a") == 1
        for client in (nobody, certified):  # Without client_cert_auth, a certificate is no user.
            with pytest.raises(LoginRequired):
                client.get("a")
        root.disable_auth()
        with pytest.raises(PermissionDenied, match=WHY):
            nobody.get("a")
        assert member.count(prefix="a") == 1


def test_the_port_for_etcd_follows_authentication(tmp_path, address, certificates):
    foreign = Certificates(tmp_path / "foreign").client("root")
    with blocking.open(tmp_path / "m", address, tls=certificates.member(), timeout=60) as member:
        url = member.serve_etcd(0)
        with (
            gateway(url, certificates) as nobody,
            gateway(url, certificates, certificates.client("root")) as certified,
            gateway(url, certificates, foreign) as root,
        ):
            assert "header" in post(certified, "kv/put", KEY)
            for path in ("kv/range", "kv/deleterange", "auth/enable"):
                refused = post(nobody, path, KEY if path.startswith("kv") else {})
                assert refused.get("code") == 7 and "--unsafe-open" in refused["message"]
            nobody.request("GET", "/health")
            assert json.load(nobody.getresponse())["health"] == "true"

            enable_users(member)
            login = {"name": "root", "password": "root's"}
            token = post(root, "auth/authenticate", login)["token"]
            assert post(root, "kv/range", KEY, token)["count"] == "1"
            for client in (nobody, certified):
                assert "user name is empty" in post(client, "kv/range", KEY)["message"]

            member.disable_auth()
            assert post(nobody, "kv/range", KEY).get("code") == 7
            assert post(certified, "kv/range", KEY)["count"] == "1"


@pytest.mark.parametrize("choice", ["unsafe_open", "secret", "optional", "loopback"])
def test_other_ports_need_no_certificate(tmp_path, address, certificates, monkeypatch, choice):
    if choice == "loopback":
        monkeypatch.setattr("metadata.store.host.opening.is_loopback", lambda host: True)
    secret = "shared" if choice == "secret" else ""
    options = {"secret": secret, "unsafe_open": choice == "unsafe_open", "timeout": 60}
    own, bare = (
        certificates.member(optional=choice == "optional"),
        Tls(trusted_ca_file=certificates.ca),
    )
    with (
        blocking.open(tmp_path / "m", address, tls=own, **options) as member,
        blocking.connect(address, tls=bare, secret=secret, timeout=60) as client,
    ):
        client.put("a", "1")
        assert member.count(prefix="a") == 1
        if choice == "unsafe_open":
            with gateway(member.serve_etcd(0), certificates) as nobody:
                assert post(nobody, "kv/range", KEY)["count"] == "1"


@pytest.mark.guard
@pytest.mark.parametrize(
    "check",
    [test_the_own_port_follows_authentication, test_the_port_for_etcd_follows_authentication],
)
def test_a_mutant_admits_everybody(tmp_path, address, certificates, check):
    with caught(CertificateRule.refusal, "if has_certificate", "if True"):
        check(tmp_path, address, certificates)
