"""Which registry is asked, and with which TLS and credentials."""

import socket
import ssl

import click
import pytest
import trustme

from cli.shared_options import registry_option, target_options
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.registry_client.connecting import RegistryServer, registry_of
from tests.kits.clients.registry_client import prepared

ALICE = "Basic YWxpY2U6cHc="
KAFKA = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=alice\nsasl.password=pw\n"


@pytest.fixture(autouse=True)
def own_profiles(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.delenv("QUORATE_SCHEMA_REGISTRY", raising=False)
    monkeypatch.setattr("partitions.clients.tools.destination.KAFKA_PORT", 9092)


@pytest.fixture
def file(tmp_path):
    def saved(text: str) -> tuple[str, str]:
        (tmp_path / "client.properties").write_text(text)
        return "--client-config", str(tmp_path / "client.properties")

    return saved


def target(*arguments: str):
    @click.command()
    @registry_option
    @target_options
    def command(target):
        return target

    return command.main(arguments, standalone_mode=False)


def chosen(*arguments: str) -> str:
    """Nothing is connected."""
    return str(registry_of(target(*arguments)))


def test_the_default_is_only_that_of_the_default_cluster(quorate):
    assert chosen() == chosen("-b", "localhost") == "http://127.0.0.1:8081 (the default)"
    for other in ("prod.example", "localhost:19092"):
        with pytest.raises(Failed, match="no schema registry is known for this cluster"):
            chosen("-b", other)


def test_commands_that_only_ask_the_registry_take_the_clusters_address(quorate, tmp_path):
    with prepared() as server:
        server.responses["GET /subjects"], cluster = [], ("-b", "prod.example")
        assert quorate("schema", "list", *cluster, "--schema-registry", server.url).code == 0
    assert "no schema registry is known for this cluster" in quorate("schema", "list", *cluster).err
    (tmp_path / "a.proto").write_text('syntax = "proto3"; message A {}')
    assert quorate("schema", "register-tree", str(tmp_path), "--dry-run", *cluster).code == 0


def test_the_command_line_wins_and_other_places_have_to_agree(file, monkeypatch):
    config = file("schema.registry.url=https://a.example/sr/, http://b.example:8081\n")
    assert chosen(*config).startswith("https://a.example:443/sr,http://b.example:8081 (")
    monkeypatch.setenv("QUORATE_SCHEMA_REGISTRY", "b.example")
    assert chosen(*config).startswith("http://b.example:8081 (")
    monkeypatch.setenv("QUORATE_SCHEMA_REGISTRY", "http://u:secret@c.example")
    with pytest.raises(Failed, match="which registry is meant") as caught:
        chosen(*config)
    assert "secret" not in caught.value.message
    assert chosen(*config, "--schema-registry", "d:1") == "http://d:1"
    assert chosen(*config, "-X", "schema.registry.url=e:1") == "http://e:1 (-X)"


@pytest.mark.parametrize("url", ["", "ftp://a", "http://a:port", "http://[", "a,"])
def test_what_is_no_url_is_refused(url):
    with pytest.raises(Failed, match="is not a URL"):
        chosen("--schema-registry", url)


def test_kafkas_clients_do_not_get_the_registrys_settings(file):
    config = file("linger.ms=5\nschema.registry.url=a\nbasic.auth.user.info=a:b\n")
    assert target(*config).client_settings == (("linger.ms", "5"),)


def test_a_profile_keeps_the_registry_and_hides_its_secrets(quorate, file):
    with prepared() as server:
        server.authorization, server.responses["GET /subjects"] = ALICE, []
        url = server.url.replace("//", "//alice:pw@")
        config = file(f"schema.registry.url={url}\nschema.registry.basic.auth.user.info=a:pw\n")
        assert quorate("profile", "create", "p", "-b", "k.example", *config).err == ""
        assert quorate("schema", "list", "--profile", "p").code == 0
    shown = quorate("profile", "describe", "p").out.partition("SETTING")[2]
    assert "basic.auth.user.info" in shown and "pw" not in shown


@pytest.mark.parametrize(
    "settings, sent",
    [
        (KAFKA, [None, ALICE]),
        (KAFKA + "basic.auth.user.info=alice:pw", [ALICE]),
        (KAFKA + "bearer.auth.token=t", ["Bearer t"]),
        ("", [None]),
    ],
    ids=["kafka", "own", "token", "none"],
)
def test_the_kafka_credentials_are_sent_only_on_demand(quorate, registry, file, settings, sent):
    registry.authorization, registry.responses["GET /config"] = ALICE, {}
    result = quorate("schema", "compatibility", *file(settings))
    assert [credentials for _, credentials, _ in registry.requests] == sent
    assert result.code == (0 if ALICE in sent else 1)
    assert ("authenticat" in result.err or "credentials" in result.err) == (ALICE not in sent)


def test_the_kafka_password_crosses_no_network_without_tls(quorate, registry, file, monkeypatch):
    monkeypatch.setattr(RegistryServer, "is_private", False)
    registry.authorization, registry.responses["GET /config"] = ALICE, {}
    assert "without TLS" in quorate("schema", "compatibility", *file(KAFKA)).err
    assert [credentials for _, credentials, _ in registry.requests] == [None]
    inherit = file(KAFKA + "basic.auth.credentials.source=SASL_INHERIT")
    assert quorate("schema", "compatibility", *inherit).code == 0


def test_only_tls_and_loopback_are_private():
    urls = "https://a.example,localhost,[::1],a.example,10.0.0.1,127.0.0.1.example"
    servers = registry_of(target("--schema-registry", urls)).servers
    assert [each.is_private for each in servers] == [True] * 3 + [False] * 3


def test_tls_trusts_its_own_authority_or_the_clusters(quorate, file, tmp_path):
    authority, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("127.0.0.1").configure_cert(context)
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    with prepared(context) as server:
        server.responses["GET /subjects"] = []
        command = ("schema", "list", "--schema-registry", server.url)
        assert "set schema.registry.ssl.ca.location" in quorate(*command).err
        for trust in ("schema.registry.ssl.truststore", "security.protocol=SSL\nssl.ca"):
            assert quorate(*command, *file(f"{trust}.location=ca.pem")).code == 0
        wrong = quorate(*command, *file("schema.registry.ssl.ca.pem=none"))
        assert wrong.code == 2 and "registry's TLS" in wrong.err and "ssl.ca" in wrong.err


def test_the_next_instance_is_tried(quorate, registry):
    registry.responses["GET /subjects"] = []
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        down = f"127.0.0.1:{closed.getsockname()[1]}"
        assert quorate("schema", "list", "--registry", f"{down},{registry.url}").code == 0
        result = quorate("schema", "list", "--registry", down)
    assert result.code == 3
    assert result.err == f"quorate: no schema registry at http://{down}: connection refused\n"


def test_silence_and_other_servers_are_told(quorate, registry):
    registry.responses["GET /subjects"] = b"<html>"
    assert "does not respond as a schema registry" in quorate("schema", "list").err
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"127.0.0.1:{silent.getsockname()[1]}"
        result = quorate("schema", "list", "--registry", url, "--timeout", "0.1")
    assert "no response within 0.1 s" in result.err
