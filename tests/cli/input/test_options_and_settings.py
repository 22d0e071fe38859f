"""An application's client file beside the options of a command."""

from pathlib import Path

import pytest

from cli.commands.queue.queues import sender
from cli.exits import ExitCode
from cli.shared_options import Target
from metadata.input.files import InvalidFile
from partitions.clients.tools.addresses import parse_addresses
from partitions.clients.tools.client_settings.client_files import read_client_file
from partitions.clients.tools.librdkafka import clients
from partitions.clients.tools.librdkafka.logins import FailedLogins

PROVIDERS = (
    "config.providers=file, env,dir,vault\nconfig.providers.vault.class=a.Vault\n"
    + "".join(
        f"config.providers.{name}.class=org.apache.kafka.common.config.provider.{kind}ConfigProvider\n"
        for name, kind in (("file", "File"), ("env", "EnvVar"), ("dir", "Directory"))
    )
)


@pytest.fixture
def used(monkeypatch):
    """The settings of the last client."""
    found, settings = {}, clients.settings

    def noting(target, **more):
        found.update(settings(target, **more))
        return settings(target, **more)

    monkeypatch.setattr(clients, "settings", noting)
    return found


@pytest.mark.parametrize(
    ("text", "options", "acks", "idempotence"),
    [
        ("acks=1", (), "1", False),
        ("retries=0", (), "all", False),
        ("max.in.flight.requests.per.connection=10", (), "all", False),
        ("acks=all\nretries=3\nmax.in.flight=5", (), "all", True),
        ("acks=0", ("--acks", "all"), "all", True),
        ("acks=all\nenable.idempotence=true", ("--acks", "1"), "1", False),
    ],
)
def test_a_producers_file(quorate, mock, used, text, options, acks, idempotence):
    mock.create("sent")
    Path("c").write_text(text)
    given = ("-b", mock.bootstrap, "--producer.config", "c", *options)
    result = quorate("produce", "sent", *given, stdin=b"x")
    assert result.code == ExitCode.OK, result.err
    assert (used["acks"], used["enable.idempotence"]) == (acks, idempotence)
    assert ("not idempotent" in result.err) == (not idempotence and not options)


def test_a_producer_connects_to_all_brokers_at_once(quorate, mock, used):
    """Without a connection, librdkafka would wait 500 ms before it asks for a producer id again."""
    mock.create("sent")
    assert quorate("produce", "sent", "-b", mock.bootstrap, stdin=b"x").code == ExitCode.OK
    assert used["enable.sparse.connections"] is False


def test_a_queue_keeps_its_guarantees(mock, used):
    mock.create("jobs")
    weak = (("acks", "0"), ("enable.idempotence", "false"))
    sender("jobs", Target(tuple(parse_addresses(mock.bootstrap, 0)), 10, weak), FailedLogins())
    assert used["enable.idempotence"] is True and "acks" not in used


@pytest.mark.parametrize(
    ("options", "start"), [((), "latest"), (("--from-beginning",), "earliest")]
)
def test_a_consumers_file(quorate, default, monkeypatch, options, start):
    Path("c").write_text("auto.offset.reset=latest\nenable.partition.eof=false")
    found = {}

    def consume_group(reader, out, target, idle_ms):
        found.update(clients.settings(target, **reader.settings()))

    monkeypatch.setattr("cli.records.group_consuming.consume_group", consume_group)
    quorate("consume", "t", "-g", "g", "-b", default.address, "--consumer.config", "c", *options)
    assert (found["auto.offset.reset"], found["enable.partition.eof"]) == (start, True)


@pytest.mark.parametrize(("command", "advice"), [("produce", "--key-sep"), ("consume", "--format")])
def test_kafkas_property_option_gets_advice(quorate, default, command, advice):
    result = quorate(command, "t", "-b", default.address, "--property", "print.key=true")
    assert result.code == ExitCode.USAGE and advice in result.err


@pytest.mark.parametrize("word", ["\u2013b", "\u2014bootstrap-server", "\u2013-profile=test"])
def test_an_option_with_a_typographic_dash_is_not_a_name(quorate, default, word):
    result = quorate("topic", "delete", "orders", word, "other", "-b", default.address)
    assert result.code == ExitCode.USAGE and "dash" in result.err
    assert default.seen() == []


def password(value):
    Path("secrets").write_bytes("a=from a file\r\n".encode("utf-8-sig"))
    Path("c").write_text(f"{PROVIDERS}sasl.password={value}")
    found = read_client_file(Path("c"))
    assert not found.ignored
    return found.settings["sasl.password"]


def test_providers(monkeypatch):
    monkeypatch.setenv("WORD", "${env:HOME}")
    assert password("${file:secrets:a}, ${dir:~:secrets}") == "from a file, a=from a file"
    assert password("${env:WORD} ${other:x} ${x}") == "${env:HOME} ${other:x} ${x}"


@pytest.mark.parametrize(
    ("value", "said"),
    [
        ("${file:secrets:b}", "no 'b' in secrets"),
        ("${file:missing:a}", "missing: no such file"),
        ("${env:NOT_SET_ANYWHERE}", "in the environment"),
        ("${vault:a:b}", "not one of FileConfigProvider"),
        ("${env:HOME}" * 101, "more than 100"),
        ("${env:HOME}\nconfig.providers.env.param.allowlist.pattern=A", "not supported"),
    ],
)
def test_a_variable_without_a_value_is_not_sent_as_a_password(value, said):
    with pytest.raises(InvalidFile, match=f"c, line 6: sasl.password: .*{said}"):
        password(value)
