"""The options that name machines."""

import click
import pytest
from click.testing import CliRunner

from cli.commands.jepsen.machines import machine_options
from jepsen.remote.logins import Ssh, SshLogin


def given(*arguments):
    """The number of nodes and their machines, or the refusal."""
    found = []

    @click.command()
    @click.option("--links")
    @machine_options
    def command(links, nodes, ssh):
        found.append((nodes, ssh))

    result = CliRunner().invoke(command, arguments, catch_exceptions=False)
    return found[0] if found else result.output


def test_a_number_means_this_machine():
    assert (given(), given("--nodes=5")) == ((None, None), (5, None))


def test_a_file_of_machines(tmp_path):
    file = tmp_path / "nodes"
    file.write_text("# ours\r\nn1\r\n\r\n me@example.org@10.0.0.2:2222 # new\r\n", "utf-8-sig")
    nodes, ssh = given(f"--nodes-file={file}")
    assert (nodes, ssh.logins) == (
        2,
        [SshLogin("n1"), SshLogin("10.0.0.2", "me@example.org", 2222)],
    )
    assert "cannot be combined" in given(f"--nodes-file={file}", "--nodes=2")
    for text, refusal in ("n1\nn2 n3\n", "line 2: write one"), ("#\n", "names no machine"):
        file.write_text(text)
        assert refusal in given(f"--nodes-file={file}")


@pytest.mark.parametrize(
    "arguments, refusal",
    [
        (["--nodes=0"], "1 to 9 nodes"),
        (["--nodes=" + ",".join("abcdefghij")], "1 to 9 nodes, not 10"),
        *(([f"--nodes={each}"], "is not a machine") for each in ("a,,b", "a:0", "::1", "1,2", "")),
        (["--sudo"], "--sudo needs other machines"),
        (["--nodes=a", "--links=proxies"], "--links is for nodes on this machine"),
    ],
)
def test_refusals(arguments, refusal):
    assert refusal in given(*arguments)


def test_the_recorded_arguments_repeat_a_run(tmp_path):
    (file := tmp_path / "a file").touch()
    logins = [SshLogin("a", "me", 1), SshLogin("b")]
    for ssh in Ssh(logins), Ssh(logins, "you", 2, file, file, False, True, 7, (file,), "/d", True):
        assert given(*ssh.arguments()) == (2, ssh)
