"""Addresses, client files and profiles."""

import json
import stat
from pathlib import Path

import pytest
from click.shell_completion import ShellComplete

from cli.exits import ExitCode
from cli.main import cli
from cli.shared_options import Target
from metadata.input.files import InvalidFile
from partitions.clients.tools.addresses import parse_addresses
from partitions.clients.tools.client_settings import profiles
from partitions.clients.tools.client_settings.client_files import read_client_file
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.librdkafka import clients
from tests.cli.input.destinations import decided

SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule"


def read(text):
    Path("c").write_text(text)
    return read_client_file(Path("c"))


def test_forms_of_addresses():
    found = parse_addresses("a, b:1 [::1] SSL://c:2", 9092)
    assert list(map(str, found)) == ["a:9092", "b:1", "[::1]:9092", "c:2"]


@pytest.mark.parametrize("option", ["-b", "--bootstrap-server", "--broker-list"])
def test_kafkas_spellings(option):
    Path("c").write_text("client.id: x\nbootstrap.servers=b:1")
    found = decided(option, "a:1", "--producer.config", "c", "--producer-property", "acks=1")
    assert (str(found), found.settings) == ("a:1", {"client.id": "x", "acks": "1"})


def test_places_that_agree_and_the_default(monkeypatch, default):
    assert str(decided()) == f"{default.address} (the default)"
    Path("c").write_text("metadata.broker.list=localhost:1,b:1")
    monkeypatch.setenv("QUORATE_BOOTSTRAP", "127.0.0.1:1,d:1")
    assert str(decided("--client-config", "c")) == "localhost:1 (c)"
    assert str(decided("--client-config", "c", "-X", "bootstrap.servers=e:1")) == "e:1"


@pytest.mark.parametrize(
    "line, meant",
    [
        ("security_protocol=SSL", "security.protocol"),
        ("Security.Protocol=SSL", "security.protocol"),
        ("secuirty.protocl=SSL", "security.protocol"),
        ("protocol=SSL", "security.protocol"),
        ("\u200bsecurity.protocol=SSL", "security.protocol"),
        ("KAFKA_SECURITY_PROTOCOL=SSL", "security.protocol"),
        ("export security.protocol=SSL", "security.protocol"),
        ("sasl.pasword=hunter2", "sasl.password"),
        ("ssl.trustore.location=x", "ssl.truststore.location"),
        ("bootstrap.server=a:1", "bootstrap.servers"),
    ],
)
def test_a_name_near_a_guarded_one_is_refused(line, meant):
    with pytest.raises(InvalidFile, match=rf"^c, line 2: .* Did you mean {meant}\?$"):
        read(f"client.id=a\n{line}\n")


def test_other_unknown_names_are_named():
    found = read(
        "linger.ms=5\nkey.serializer=a.B\nlogger=x\nenable.auto.commit=true\n"
        "schema.registry.ssl.provider=x\nssl.protocol=TLSv1.3"
    )
    assert found.settings == {"linger.ms": "5"}
    assert found.warnings() == [
        "c: ignored: key.serializer, logger, enable.auto.commit, "
        "schema.registry.ssl.provider, ssl.protocol"
    ]


def test_tls_that_only_seems_to_be_on_is_told():
    assert "no TLS and no authentication" in decided("-X", "ssl.ca.location=x").warnings[0]
    with pytest.raises(InvalidFile, match="Did you mean"):
        decided("-X", "security_protocol=SSL")


def test_a_protocol_before_an_address_must_be_the_real_one(monkeypatch):
    monkeypatch.setattr("partitions.clients.tools.destination.KAFKA_PORT", 9092)
    with pytest.raises(Failed, match="set it to SSL"):
        decided("-b", "SSL://a:1")


def test_javas_credentials():
    found = read(
        f"sasl.jaas.config={SCRAM} required \\\n  username='a b' \\\n"
        '  password="p\\\\"w;=";\nsasl.mechanism=SCRAM-SHA-512\n'
        "ssl.endpoint.identification.algorithm=\n"
    )
    assert found.settings == {
        "sasl.username": "a b",
        "sasl.password": 'p"w;=',
        "sasl.mechanism": "SCRAM-SHA-512",
        "ssl.endpoint.identification.algorithm": "none",
    }
    with pytest.raises(InvalidFile, match=r"line 1: sasl\.jaas\.config") as caught:
        read(f'sasl.jaas.config={SCRAM} required\npassword="hunter2";')
    assert "hunter2" not in str(caught.value)


def test_a_backslash_in_a_file_of_librdkafka_is_itself():
    found = read("sasl.password=a\\u\\\nsasl.username=b\n").settings
    assert found == {"sasl.password": "a\\u\\", "sasl.username": "b"}


def test_a_profile_keeps_address_and_credentials(quorate, monkeypatch):
    made = quorate("profile", "create", "prod", "-b", "a:1", "--user", "u", stdin=b"hunter2\r\n")
    assert made.code == 0
    assert stat.S_IMODE(profiles.path_of("prod").stat().st_mode) == 0o600
    assert "default" in str(decided())
    found = decided("--profile", "prod")
    assert (str(found), found.settings["sasl.password"]) == ("a:1 (profile prod)", "hunter2")
    assert found.settings["security.protocol"] == "SASL_SSL"
    quorate("profile", "use", "prod")
    assert decided()._replace(credential_files=found.credential_files) == found
    assert decided("--profile", "none").settings == {}
    quorate("profile", "alter", "prod", "-b", "b:1")
    assert (str(decided()), decided().settings) == ("b:1 (profile prod)", found.settings)
    for output in ("table", "json"):
        shown = quorate("profile", "describe", "-o", output).out
        assert "sasl.password" in shown and "hunter2" not in shown
    assert [row["current"] for row in json.loads(quorate("profile", "list", "-o", "json").out)] == [
        True
    ]
    profiles.path_of("prod").chmod(0o644)
    assert "0600" in decided().warnings[0]
    monkeypatch.setenv("QUORATE_BOOTSTRAP", "c:1")
    with pytest.raises(Failed, match="profile prod names b:1 and QUORATE_BOOTSTRAP names c"):
        decided()
    quorate("profile", "delete", "prod")
    assert (str(decided()), profiles.names()) == ("c:1 (QUORATE_BOOTSTRAP)", [])


def test_a_file_with_an_address_does_not_get_the_current_profiles_credentials(quorate):
    quorate("profile", "create", "prod", "-b", "a:1", "--user", "u", "--use", stdin=b"pw")
    Path("c").write_text("bootstrap.servers=b:1")
    assert decided("--client-config", "c")[1:3] == ("c", {})
    with pytest.raises(Failed, match="c names b:1 and profile prod names a:1"):
        decided("--client-config", "c", "--profile", "prod")


@pytest.mark.parametrize(
    "line",
    [
        "profile create ../x -b a",
        "profile create none -b a",
        "profile create x",
        "profile create x -b a:b",
        "profile use missing",
        "topic list --profile missing",
        "topic list --profile store",
    ],
)
def test_wrong_uses_of_profiles(quorate, line, default):
    quorate("profile", "create", "store", "--meta", default.address)
    assert quorate(*line.split()).code == ExitCode.USAGE
    assert (profiles.names(), default.seen()) == (["store"], [])


def test_completion_asks_the_same_cluster(quorate, listeners, default):
    named = listeners[0]
    quorate("profile", "create", "p", "-b", named.address)
    Path("c").write_text(f"bootstrap.servers={named.address}")
    for options in (["--profile", "p"], ["--client-config", "c"], ["-b", named.address]):
        ShellComplete(cli, {}, "quorate", "").get_completions(["topic", "describe", *options], "")
        assert named.seen() and not default.seen()


def test_a_commands_group_wins_over_the_files(monkeypatch, default):
    monkeypatch.setattr("confluent_kafka.Consumer", dict)
    monkeypatch.setattr(clients, "reach", lambda target: None)
    target = Target(parse_addresses(default.address, 0), 1.0, (("group.id", "billing"),))
    assert clients.consumer(target, **{"group.id": "mine"})["group.id"] == "mine"
