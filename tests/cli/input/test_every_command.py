"""Every command connects where, and how, `partitions.clients.tools.destination` says."""

from pathlib import Path

import click
import pytest

from cli.exits import ExitCode
from cli.input.connection_options import DESTRUCTIVE
from cli.input.encoding import takes_bytes
from cli.input.other_spellings import Spelling
from partitions.clients.tools.errors import Unreachable
from partitions.clients.tools.librdkafka import clients
from tests.cli.commands import ALL, OF_CLUSTERS, OF_REGISTRIES, OF_STORES, Command

TLS_HANDSHAKE = b"\x16"
NEED_MORE = ("backup restore", "container apply", "mirror run")
"""Commands that connect only with a backup, a file or a source. Others have the same options."""
of_clusters = pytest.mark.parametrize(
    "command", [x for x in OF_CLUSTERS if x.name not in NEED_MORE], ids=lambda each: each.name
)


@pytest.fixture
def run(quorate, monkeypatch):
    """Runs a command up to librdkafka, which would retry until its time-out. `run.librdkafka` has
    the settings that it was to get."""

    def stop(target, **more):
        running.librdkafka.append(settings(target, **more))
        raise Unreachable("librdkafka is next")

    def running(command, *options):
        return quorate(*command.with_options(*options), stdin=b"password\n")

    settings, running.librdkafka = clients.settings, []
    monkeypatch.setattr(clients, "settings", stop)
    return running


def test_no_command_has_an_address_option_of_its_own():
    others = {each.name for each in ALL if each.has("--bootstrap") or each.has("--address")}
    others -= {each.name for each in (*OF_CLUSTERS, *OF_REGISTRIES, *OF_STORES)}
    assert others == {"meta serve", "meta snapshot restore", "profile create", "profile alter"}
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


LATIN_1 = "gr\udcfc\x1b"
"""As Python has the bytes `gr`, 0xFC and ESC of an argument."""


def with_value(command: Command, parameter: click.Parameter, value: str) -> list[str]:
    """The command with only this option, or with its arguments up to this one."""
    if isinstance(parameter, click.Option):
        return [*command.name.split(), parameter.opts[0], *[value] * parameter.nargs]
    arguments = [each for each in command.definition.params if isinstance(each, click.Argument)]
    before = [getattr(each.type, "choices", "1")[0] for each in arguments]
    return [*command.name.split(), *before[: arguments.index(parameter)], value]


def with_values(command: Command) -> list[click.Parameter]:
    flags = ("is_flag", "count")
    own = [x for x in command.definition.params if not isinstance(x, Spelling)]
    return [x for x in own if not any(getattr(x, f, 0) for f in flags)]


@pytest.mark.parametrize("command", ALL, ids=lambda each: each.name)
def test_what_is_not_utf8_is_refused_by_name(command, quorate, monkeypatch):
    monkeypatch.setattr(command.definition, "callback", lambda **_: pytest.fail("it runs"))
    for parameter in with_values(command):
        if takes_bytes(parameter):
            continue
        result = quorate(*with_value(command, parameter, LATIN_1))
        assert (result.code, "is not UTF-8" in result.err) == (ExitCode.USAGE, True), parameter
        names = [parameter.opts[0], parameter.human_readable_name.strip("[].").upper()]
        assert any(name in result.err for name in names)
        if parameter.envvar:
            with monkeypatch.context() as patch:
                patch.setenv(parameter.envvar, LATIN_1)
                assert f"{parameter.envvar} is not UTF-8" in quorate(*command.name.split()).err


@pytest.mark.parametrize("command", [*OF_CLUSTERS, *OF_STORES], ids=lambda each: each.name)
def test_paths_and_keys_may_be_any_bytes(command, run, quorate):
    Path(f"a={LATIN_1}").write_text("")
    for parameter in filter(takes_bytes, with_values(command)):
        if isinstance(parameter, click.Option):
            result = run(command, parameter.opts[0], f"a={LATIN_1}")
        else:
            result = quorate(*with_value(command, parameter, f"a={LATIN_1}"))
        assert result.code != ExitCode.OK or command.name == "debug bundle"
        assert "UTF-8" not in result.err and "valid text" not in result.err, parameter
        assert "\x1b" not in result.out + result.err


@pytest.mark.parametrize(
    ("variable", "line"),
    [("QUORATE_META_SECRET", "meta get a"), ("QUORATE_LOG_DIRS", "config lint --environment b")],
)
def test_a_variable_without_an_option_is_named(variable, line, quorate, monkeypatch):
    Path("b").write_text("")
    monkeypatch.setenv(variable, LATIN_1)
    result = quorate(*line.split())
    assert (result.code == 0, f"{variable} is not UTF-8" in result.out + result.err) == (
        False,
        True,
    )
