"""Every command connects where, and how, `cli.input.destination` says."""

from __future__ import annotations

from pathlib import Path

import pytest

from cli.exits import CommandFailed, ExitCode
from cli.input.destination import DESTRUCTIVE
from cli.kafka import clients
from tests.cli.commands import ALL, OF_CLUSTERS, OF_STORES

TLS_HANDSHAKE = b"\x16"
of_clusters = pytest.mark.parametrize("command", OF_CLUSTERS, ids=lambda each: each.name)


@pytest.fixture
def run(quorate, monkeypatch):
    """Runs a command up to librdkafka, which would retry until its time-out. `run.librdkafka` has
    the settings that it was to get."""

    def stop(target, **more):
        running.librdkafka.append(settings(target, **more))
        raise CommandFailed("librdkafka is next", ExitCode.UNREACHABLE)

    def running(command, *options):
        return quorate(*command.with_options(*options), stdin=b"password\n")

    settings, running.librdkafka = clients.settings, []
    monkeypatch.setattr(clients, "settings", stop)
    return running


def test_no_command_has_an_address_option_of_its_own():
    others = {each.name for each in ALL if each.has("--bootstrap") or each.has("--address")}
    others -= {each.name for each in (*OF_CLUSTERS, *OF_STORES)}
    assert others == {"meta serve", "meta snapshot restore", "profile create", "profile set"}
    assert {each.definition.name for each in ALL} >= DESTRUCTIVE


@of_clusters
def test_the_option_wins_over_the_file(command, run, listeners, default):
    given, other, _ = listeners
    Path("c").write_text(f"bootstrap.servers={other.address}\n")
    result = run(command, "--bootstrap-server", given.address, "--command-config", "c")
    assert given.seen(), result
    assert not other.seen() + default.seen()
    assert all(each["bootstrap.servers"] == given.address for each in run.librdkafka)
    assert given.address in result.err + result.out
    if command.definition.name in DESTRUCTIVE:
        assert result.err.startswith(f"cluster: {given.address}\n")


@of_clusters
def test_a_marked_file_gives_address_and_tls(command, run, listeners, default):
    named = listeners[0]
    text = f"\ufeffsecurity.protocol=SSL\r\nbootstrap.servers={named.address}\r\n"
    Path("c").write_bytes(text.encode())
    result = run(command, "--client-config=~/c", "-X", "enable.ssl.certificate.verification=false")
    assert set(named.seen()) - {b""} == {TLS_HANDSHAKE}, result
    assert not default.seen()


@of_clusters
def test_an_environment_that_disagrees_is_refused(command, run, listeners, monkeypatch):
    one, other, _ = listeners
    monkeypatch.setenv("QUORATE_BOOTSTRAP", one.address)
    Path("c").write_text(f"bootstrap.servers={other.address}\n")
    result = run(command, "--client-config", "c")
    assert result.code == ExitCode.USAGE
    assert f"c names {other.address} and QUORATE_BOOTSTRAP names {one.address}" in result.err
    assert not any(each.seen() for each in listeners)


@pytest.mark.parametrize("command", OF_STORES, ids=lambda each: each.name)
def test_a_store_is_chosen_in_the_same_way(command, run, quorate, listeners, default, monkeypatch):
    given, kept, _ = listeners
    quorate("profile", "create", "p", "--meta", kept.address, "--use")
    named = kept.address if command.name == "meta status" else f"{kept.address} (profile p)"
    assert named in run(command).err
    assert kept.seen()
    monkeypatch.setenv("QUORATE_META", default.address)
    assert run(command).code == ExitCode.USAGE
    assert given.address in run(command, "--address", given.address).err
    assert given.seen()
    assert not kept.seen() + default.seen()
