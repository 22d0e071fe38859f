"""The overview, exit codes, laziness, and that every command explains itself."""

import os
import select
import socket
import subprocess
import sys
from collections.abc import Iterator

import click
import pytest

import raftlog
from cli.exits import ExitCode
from cli.main import COMMANDS, cli
from metadata.cluster.feature_levels import LEVEL_MAX
from tests.kits.cli.runner import Runner


def commands() -> Iterator[tuple[tuple[str, ...], click.Command]]:
    """(path, command) of every command that does something."""
    context = click.Context(cli)
    for name in COMMANDS:
        command = cli.get_command(context, name)
        assert command is not None
        yield from within((name,), command)


def within(
    path: tuple[str, ...], command: click.Command
) -> Iterator[tuple[tuple[str, ...], click.Command]]:
    """The command, or those of a group. Hidden ones are for programs of ours, not for people."""
    if not isinstance(command, click.Group):
        yield path, command
        return
    for name in sorted(command.commands):
        if not command.commands[name].hidden:
            yield from within((*path, name), command.commands[name])


ALL = list(commands())


def test_no_option_takes_nan() -> None:
    options = [option for _, command in ALL for option in command.params]
    numbers = [each for each in options if isinstance(each.type, click.types.FloatParamType)]
    assert len(numbers) > 10
    for option in numbers:
        with pytest.raises(click.BadParameter, match="'nan' is not a number"):
            option.type.convert("nan", option, None)


@pytest.mark.parametrize(("path", "command"), ALL, ids=[" ".join(path) for path, _ in ALL])
def test_every_command_with_a_result_takes_output(
    path: tuple[str, ...], command: click.Command
) -> None:
    options = {option for parameter in command.params for option in parameter.opts}
    has_none = path in (
        *(("broker", "start"), ("completion",), ("jepsen", "serve")),
        ("container", "start"),
        ("queue", "work"),  # its commands have the output
    )
    assert ("--output" in options) is not has_none


def test_overview_lists_every_command(quorate: Runner) -> None:
    result = quorate("--help")
    assert result.code == ExitCode.OK
    for name, entry in COMMANDS.items():
        assert name in result.out
        assert entry.summary in result.out


def test_the_overview_imports_neither_client_nor_trio() -> None:
    script = (
        "import sys; from cli.main import main; main(['--help']);"
        "heavy = {'confluent_kafka', 'trio', 'rich'} & set(sys.modules);"
        "light = {'partitions.clients', 'partitions.clients.tools', "
        "'partitions.clients.tools.errors', 'partitions.clients.tools.notices'};"
        "heavy |= {name for name in sys.modules if name.startswith('partitions.')} - light;"
        "sys.exit(' '.join(sorted(heavy)) or 0)"
    )
    done = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, check=False
    )
    assert done.stderr == ""
    assert done.returncode == 0


@pytest.mark.parametrize("subject", ["configs", "groups", "health", "topics"])
def test_admin_commands_start_without_the_brokers_tables_and_codecs(subject: str) -> None:
    script = (
        f"import sys, partitions.clients.tools.admin.{subject};"
        "heavy = {'metadata.cluster.image', 'metadata.cluster.settings', "
        "'partitions.protocol.records'};"
        "heavy |= {'metadata.cluster.records'};"
        "print(*sorted(heavy & set(sys.modules)))"
    )
    assert subprocess.check_output([sys.executable, "-c", script], text=True).split() == []


def test_produce_starts_without_the_brokers_settings_and_codecs() -> None:
    script = (
        "import sys, cli.commands.produce;"
        "heavy = {'metadata.cluster.settings.table', 'partitions.protocol.records'};"
        "print(*sorted(heavy & set(sys.modules)))"
    )
    assert subprocess.check_output([sys.executable, "-c", script], text=True).split() == []


def imported(script: str, unused: set[str]) -> list[str]:
    check = f"{script}\nimport sys; print('imported:', *sorted({unused} & set(sys.modules)))"
    output = subprocess.check_output([sys.executable, "-c", check], text=True, timeout=60)
    return output.splitlines()[-1].split()[1:]


def test_a_command_of_the_store_starts_without_the_others_and_the_log() -> None:
    script = (
        "from cli.main import main; main(['meta', 'get', '--help']);"
        "import metadata.store.host.client"
    )
    assert imported(script, {"cli.commands.meta.serve", "structlog", "importlib.metadata"}) == []


def test_consume_starts_without_the_metadata_of_packages() -> None:
    script = (
        "from cli.main import main; main(['consume', '--help']); import partitions.protocol.records"
    )
    assert imported(script, {"crc32c", "importlib.metadata"}) == ["crc32c"]


def test_a_short_commands_first_log_line_has_the_usual_format() -> None:
    script = (
        "from cli.logs import configure_at_first_line; from raftlog.logs import get_logger;"
        "configure_at_first_line('json', 'stdout'); get_logger().info('first')"
    )
    line = subprocess.check_output([sys.executable, "-c", script], text=True, timeout=60)
    assert '"event": "first"' in line


def test_a_history_is_analyzed_without_the_faults_and_the_systems(tmp_path) -> None:
    (tmp_path / "history.json").write_text(
        '[{"type": "invoke", "f": "write", "process": 0, "value": 1},'
        '{"type": "ok", "f": "write", "process": 0, "value": 1}]'
    )
    script = (
        "import sys; from cli.main import main; main();"
        "print('imported:', *sorted({'jepsen.faults', 'jepsen.systems'} & set(sys.modules)))"
    )
    words = ["jepsen", "analyze", "history.json", "--workload", "register"]
    output = subprocess.check_output(
        [sys.executable, "-c", script, *words], cwd=tmp_path, text=True
    )
    assert "report.html" in output
    assert output.splitlines()[-1] == "imported:"


def test_a_broker_starts_without_the_store_and_the_forced_recoveries() -> None:
    script = (
        "import sys, partitions.broker.server.host.process;"
        "heavy = {'metadata.store.state.machine', 'partitions.broker.recover.forcing'};"
        "print(*sorted(heavy & set(sys.modules)))"
    )
    assert subprocess.check_output([sys.executable, "-c", script], text=True).split() == []


def test_a_process_collects_its_garbage_as_usual_and_leaves_its_modules_to_the_exit() -> None:
    script = (
        "import gc; from cli.main import run_process; generations = [];"
        "gc.callbacks.append(lambda phase, about: generations.append(about['generation']));"
        "usual = gc.get_threshold(); run_process();"
        "print(gc.get_threshold() == usual, generations[-1], len(gc.get_objects()) < 100)"
    )
    command = [sys.executable, "-c", script, "--help"]
    assert subprocess.check_output(command, text=True).splitlines()[-1] == "True 2 True"


def test_version(quorate: Runner) -> None:
    result = quorate("--version")
    assert result.code == ExitCode.OK
    release = f"quorate {raftlog.__version__} (feature levels 1 to {LEVEL_MAX})"
    assert result.out == f"{release} [plain Python]\n"  # this process has imported the sources


def test_an_unknown_command_is_a_usage_error(quorate: Runner) -> None:
    result = quorate("tropic")
    assert result.code == ExitCode.USAGE
    assert "tropic" in result.err
    assert "Did you mean 'topic'?" in result.err
    assert "Did you mean" not in quorate("xyzzy").err


def test_an_unreachable_cluster_is_named_with_the_reason(quorate: Runner) -> None:
    result = quorate("topic", "list", "--bootstrap", "127.0.0.1:1")
    assert result.code == ExitCode.UNREACHABLE
    assert result.err.startswith("quorate: cannot reach the cluster: 127.0.0.1:1 (")
    assert result.err.count("\n") == 1


def test_the_environment_names_the_cluster(
    quorate: Runner, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("QUORATE_BOOTSTRAP", "127.0.0.1:2,[::1]:3")
    result = quorate("cluster", "status")
    assert result.code == ExitCode.UNREACHABLE
    assert "127.0.0.1:2 (" in result.err
    assert "[::1]:3 (" in result.err


@pytest.mark.parametrize(
    "address", ["9092", "a/b", ":9092", "host:0", "host:65536", "host:x", " , "]
)
def test_a_malformed_address_is_a_usage_error(quorate: Runner, address: str) -> None:
    result = quorate("topic", "list", "--bootstrap", address)
    assert result.code == ExitCode.USAGE
    assert "host:port" in result.err


@pytest.mark.parametrize("unbuffered", ["", "1"])
@pytest.mark.parametrize(
    "arguments", [("--help",), ("storage", "random-id"), ("storage", "random-id", "-o", "json")]
)
def test_output_that_cannot_be_written_is_one_line_and_a_failure(
    arguments: tuple[str, ...], unbuffered: str
) -> None:
    with open("/dev/full", "wb") as full:
        ended = subprocess.run(
            [sys.executable, "-m", "cli.main", *arguments],
            env={"PATH": "/usr/bin:/bin", "PYTHONUNBUFFERED": unbuffered},
            stdout=full,
            stderr=subprocess.PIPE,
            check=False,
        )
    assert ended.returncode == ExitCode.FAILED
    assert ended.stderr == b"quorate: cannot write the output: No space left on device\n"


def without(redirections: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run Python with these standard streams closed."""
    shell = ["sh", "-c", f'exec "$@" {redirections}', "sh", sys.executable, *arguments]
    return subprocess.run(shell, capture_output=True, text=True, check=False)


def test_no_file_gets_the_descriptor_of_a_closed_stream() -> None:
    program = """
import os, sys
from cli.main import main
from cli.terminal.output import emit_bytes, emit_rows
assert main(["storage", "random-id"]) == 0
emit_rows("table", [{"a": 1}], {"a": "A"})
emit_bytes(b"value")
assert all(os.path.samestat(os.fstat(each), os.stat(os.devnull)) for each in range(3))
assert all(map(os.get_inheritable, range(3))) and sys.stdin is None
"""
    assert without("<&- >&- 2>&-", "-c", program).returncode == 0


@pytest.mark.parametrize(
    ("redirection", "arguments", "code", "message"),
    [
        (">&-", "consume t --group g --bootstrap", 1, "standard output is closed"),
        ("<&-", "meta put key - --address", 2, "standard input is closed"),
        ("<&-", "meta get key --user alice --address", 2, "--user needs a password"),
    ],
)
def test_a_command_that_needs_a_closed_stream_does_nothing(
    redirection: str, arguments: str, code: int, message: str
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = f"127.0.0.1:{server.getsockname()[1]}"
        ended = without(redirection, "-m", "cli.main", *arguments.split(), address)
        assert not select.select([server], [], [], 0)[0]
    assert ended.returncode == code
    assert message in ended.stderr


def test_a_reader_that_left_is_not_complained_about() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    try:
        ended = subprocess.run(
            [sys.executable, "-m", "cli.main", "storage", "random-id"],
            stdout=writer,
            stderr=subprocess.PIPE,
            check=False,
        )
    finally:
        os.close(writer)
    assert (ended.returncode, ended.stderr) == (ExitCode.FAILED, b"")
