"""The warnings of `config lint` and `storage format`, and the setups that must get none."""

import json
import os
import socket
import threading
import tomllib

import pytest
import trustme
import yaml
from cryptography.x509 import ExtendedKeyUsageOID

from cli.container.settings import read_container
from cli.exits import ExitCode
from metadata.cluster.settings import load_settings
from partitions.clients.tools.provisioning import lint
from raftlog.system import kernel
from tests.kits.node_certificates import issue
from tests.kits.pages.blocks import blocks
from tests.kits.pages.cluster import OWN_SECRET
from tests.kits.pages.reader import block_of
from tests.kits.programs.containers import PACKAGING

GUIDES = PACKAGING.parent / "docs/operate"
DEPLOYED = block_of("operate/deploy.md", "node.id = 1")
VOTERS = "controller.quorum.voters"
HOSTS = {f"broker{n}.example": f"192.0.2.{n}" for n in (1, 2, 3)} | {
    "alias.example": "192.0.2.1",
    "debian.example": "127.0.1.1",
    "local.example": "127.0.0.1",
}


def flat(table, prefix=""):
    found = {}
    for name, value in table.items():
        found |= flat(value, f"{prefix}{name}.") if type(value) is dict else {prefix + name: value}
    return found


def voters(*addresses):
    return [f"{n}@{address}:{f'{n}e' * 16}" for n, address in enumerate(addresses, 1)]


def text_of(changes):
    """Broker 1 of the deployment guide, without the settings that are changed to None."""
    settings = flat(tomllib.loads(DEPLOYED.replaced(OWN_SECRET).text)) | changes
    return "".join(f'"{k}" = {json.dumps(v)}\n' for k, v in settings.items() if v is not None)


def warnings_of(changes):
    return lint.setup_warnings(load_settings(text_of(changes)))


@pytest.fixture(autouse=True)
def names(monkeypatch):
    def look_up(host, port, *_, **__):
        if host not in HOSTS:
            raise socket.gaierror(socket.EAI_NONAME, "unknown")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (HOSTS[host], port))]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    monkeypatch.setattr(kernel, "read", lambda path: "")  # This machine's folders may be in memory.


ANY_PEER = {"peer.listener": "0.0.0.0:9192"}
OTHERS = ("broker2.example:9192", "broker3.example:9192")
LOCALHOST = {"listeners": "PLAINTEXT://:9092", "advertised.listeners": "PLAINTEXT://localhost:9092"}
MISTAKES = [
    ({"peer.listener": "broker2.example:9192"}, "voter 2 in controller.quorum.voters, but node.id"),
    ({"node.id": 4}, "voter 1 in controller.quorum.voters, but node.id is 4"),
    ({"peer.advertised.listener": "Broker2.example:9192"}, "or peer.advertised.listener"),
    ({"node.id": 2, "peer.advertised.listener": OTHERS[0]}, "peer.listener is broker1.example"),
    ({"peer.listener": "broker1.example:9193"}, "at broker1.example:9192, but its peer.listener"),
    ({VOTERS: voters("broker1.example:9092", *OTHERS)}, "9092 is a port for clients"),
    ({VOTERS: voters("broker1.example:9192", OTHERS[0], OTHERS[0])}, "2 and 3 at the same"),
    ({"peer.listener": None}, "peer.listener is not set"),
    (
        {"peer.listener": None, VOTERS: None, "controller.quorum.bootstrap.servers": OTHERS[0]},
        "not",
    ),
    ({"peer.listener": "[::1]:9192"}, "is the loopback address [::1]:9192"),
    ({"peer.listener": "debian.example:9192"}, "the loopback address 127.0.1.1 here"),
    ({"listeners": "PLAINTEXT://debian.example:9092"}, "the loopback address 127.0.1.1 here"),
    (LOCALHOST, "advertises the loopback address localhost:9092"),
    ({"listeners": None}, "advertises the loopback address 127.0.0.1:9092"),
    ({"listeners": None, "advertised.listeners": "PLAINTEXT://a:9092"}, "listeners is not set"),
    ({VOTERS: voters("broker1.example:9192")}, "the only voter"),
    ({"super.users": "User:ann;user:admin"}, "'user:admin' probably matches nobody"),
    *(
        ({"super.users": each}, f"{each!r} probably matches nobody")
        for each in ("User: admin", "User:", "User:*", "Group:admins", "User:ann, User:bob")
    ),
]
LEGITIMATE = {
    "super users": {"super.users": "User:admin; User:CN=ann lee,O=Example"},
    "all interfaces, or NAT": {**ANY_PEER, "peer.advertised.listener": "broker1.example:9192"},
    "another port inside": {
        "peer.listener": "10.0.0.1:7000",
        "peer.advertised.listener": "broker1.example:9192",
    },
    "a sidecar": {
        "peer.listener": "127.0.0.1:7000",
        "peer.advertised.listener": "broker1.example:9192",
        "listeners": "PLAINTEXT://127.0.0.1:7001",
        "advertised.listeners": "PLAINTEXT://broker1.example:9092",
    },
    "an alias": {"peer.listener": "alias.example:9192"},
    "an IP address for a name": {"peer.listener": "192.0.2.1:9192"},
    "Debian, with all interfaces": {
        **ANY_PEER,
        "peer.advertised.listener": "debian.example:9192",
        "listeners": "PLAINTEXT://:9092",
        "advertised.listeners": "PLAINTEXT://debian.example:9092",
        VOTERS: voters("debian.example:9192", *OTHERS),
    },
    "names that are not published yet": {
        "peer.listener": "a.test:1",
        VOTERS: voters("a.test:1", "b.test:1", "c.test:1"),
    },
    "an IP address for a name that is not published yet": {
        "peer.listener": "192.0.2.1:1",
        VOTERS: voters("a.test:1", "b.test:1", "c.test:1"),
    },
    "a short name for a full one, neither published yet": {
        **ANY_PEER,
        "peer.advertised.listener": "a.test:9192",
        VOTERS: voters("a:9192", "b:9192", "c:9192"),
    },
    "all on loopback": {
        "peer.listener": "127.0.0.1:1",
        "listeners": None,
        VOTERS: voters("localhost:1", "127.0.0.1:2", "local.example:3"),
    },
    "all on one machine": {
        **LOCALHOST,
        VOTERS: voters(*[f"broker1.example:{9192 - n}" for n in (0, 1, 2)]),
    },
    "an observer": {"node.id": 4, "peer.listener": "broker4.example:9192"},
    "the default replicas": {"default.replication.factor": None},
    "one broker": {"default.replication.factor": None, VOTERS: voters("broker1.example:9192")},
    "scratch data": {"default.replication.factor": 1},
    "a minimum": {"default.replication.factor": None, "min.replication.factor": 3},
    "three workers": {VOTERS: voters("broker1.example:9192"), "broker.workers": 3},
}


@pytest.mark.parametrize(("changes", "said"), MISTAKES)
def test_a_mistake_gets_one_warning(changes, said):
    (warning,) = warnings_of(changes)
    assert said in warning


@pytest.mark.parametrize("name", LEGITIMATE)
def test_a_legitimate_setup_gets_none(name):
    assert warnings_of(LEGITIMATE[name]) == []


@pytest.mark.parametrize(
    ("changes", "remains"),
    [
        ({VOTERS: voters("broker1.example:9192")}, False),  # The cluster has grown.
        ({"peer.listener": "moved.example:9192"}, False),
        ({"peer.advertised.listener": OTHERS[0]}, True),
        (LOCALHOST, True),
    ],
)
def test_a_broker_that_has_met_others_may_have_outdated_settings(changes, remains, tmp_path):
    changes = changes | {"log.dirs": str(tmp_path)}
    (warning,) = warnings_of(changes)
    (tmp_path / "peers").touch()
    assert warnings_of(changes) == ([warning] if remains else [])


def test_the_examples_of_the_manual_get_none():
    examples = []
    for page in ("deploy", "scaling", "security", "tls", "authentication", "../reference/proxies"):
        for block in blocks(GUIDES / f"{page}.md"):
            if block.text.startswith(("node.id =", "listeners =", "controller.quorum.")):
                examples.append(flat(tomllib.loads(block.replaced(OWN_SECRET).text)))
    assert len(examples) >= 8
    for changes in examples:
        keys = {"ssl.keystore.location": "1.pem", "ssl.truststore.location": "ca.pem"}
        assert warnings_of(keys | changes) == [], changes


@pytest.mark.parametrize("file", ["one.yaml", "three.yaml"])
def test_the_compose_files_get_none(file):
    services = yaml.safe_load((PACKAGING / "compose" / file).read_text())["services"]
    for service in services.values():
        container = read_container(None, service["environment"] | {"QUORATE_PEER_SECRET": "a" * 32})
        assert [*container.settings.warnings, *lint.setup_warnings(container.settings)] == []


def test_a_name_server_that_hangs_is_not_waited_for(monkeypatch):
    answered = threading.Event()
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: answered.wait() and [])
    monkeypatch.setattr(lint, "RESOLVE_S", 0.01)
    try:
        assert warnings_of({}) == []
    finally:
        answered.set()


def test_lint_and_format_warn_alike_and_succeed(quorate, tmp_path, monkeypatch):
    device = tmp_path.stat().st_dev
    mount = f"1 2 {os.major(device)}:{os.minor(device)} / /x rw - tmpfs tmpfs rw\n"
    monkeypatch.setattr(kernel, "read", lambda path: mount if "mountinfo" in str(path) else "")
    file, changes = tmp_path / "1.toml", {"log.dirs": str(tmp_path / "new/data")}
    file.write_text(text_of(changes | {VOTERS: voters("broker1.example:9192")}))
    linted = quorate("config", "lint", str(file))
    formatted = quorate("storage", "format", f"--config={file}", "--cluster-id=c", "-o", "json")
    assert (linted.code, formatted.code) == (ExitCode.OK, ExitCode.OK)
    summary, *warnings = linted.out.splitlines()
    assert summary.endswith("no errors, 2 warnings") and "in memory (tmpfs)" in warnings[1]
    assert formatted.err.splitlines() == [each.replace("-", "quorate:", 1) for each in warnings]
    assert json.loads(formatted.out)["voter"]
    assert warnings_of(changes | {"unsafe.no.fsync": True}) == []


PEERS = {"security.inter.broker.protocol": "SSL"}
CLIENTS = {"listeners": "SSL://broker1.example:9093"}
SERVER, CLIENT = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH


@pytest.mark.parametrize(
    ("changes", "certificate", "said"),
    [
        (PEERS, lambda ca: issue(ca, 1), None),
        (PEERS, lambda ca: issue(ca, 2), "it needs the URI quorate:node:1"),
        (PEERS, lambda ca: issue(ca, 1, usages=[SERVER]), "peers with the same trusted CAs"),
        (PEERS, lambda ca: issue(trustme.CA(), 1), "peers with the same trusted CAs"),
        (PEERS | {"ssl.keystore.location": "/missing.pem"}, issue, "cannot read /missing.pem"),
        (CLIENTS, lambda ca: ca.issue_cert("broker1.example"), None),  # Peers need no TLS.
        (CLIENTS, lambda ca: issue(ca, 1), "not valid for broker1.example"),
        (CLIENTS, lambda ca: issue(ca, 1, usages=[CLIENT]), "clients would refuse"),
    ],
)
def test_lint_opens_the_certificates(quorate, tmp_path, changes, certificate, said):
    authority, own, trusted = trustme.CA(), tmp_path / "1.pem", tmp_path / "ca.pem"
    authority.cert_pem.write_to_path(trusted)
    certificate(authority).private_key_and_cert_chain_pem.write_to_path(own)
    keys = {"ssl.keystore.location": str(own), "ssl.truststore.location": str(trusted)}
    (tmp_path / "1.toml").write_text(text_of(keys | changes))
    result = quorate("config", "lint", str(tmp_path / "1.toml"), "-o", "json")
    assert result.code == ExitCode.OK
    warnings = json.loads(result.out)[0]["warnings"]
    assert [said in each for each in warnings] == ([True] if said else []), warnings
