"""Options that choose where a Jepsen run's nodes are: on this machine, or on others over SSH."""

from collections.abc import Callable, Collection, Sequence
from functools import wraps
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click
from click.core import ParameterSource

from cli.input.paths import InputFile, UserPath
from cli.input.values import Seconds

if TYPE_CHECKING:
    from jepsen.remote.logins import SshLogin

NODES_MAX: Final = 9
_NODES: Final = (
    click.option(
        "--nodes",
        metavar="COUNT|HOSTS",
        help=f"The number of nodes on this machine, up to {NODES_MAX}; or other machines, reached "
        "over SSH: [USER@]HOST[:PORT], separated by commas. [default: 3, or the system's own]",
    ),
    click.option(
        "--nodes-file",
        type=InputFile(),
        help="A file with machines to reach over SSH, one [USER@]HOST[:PORT] on each line.",
    ),
)
_SSH: Final = {
    "user": click.option(
        "--username", "user", help="The user on the machines. [default: as for `ssh`]"
    ),
    "port": click.option(
        "--ssh-port",
        "port",
        type=click.IntRange(1, 65_535),
        help="The machines' SSH port. [default: as for `ssh`]",
    ),
    "key": click.option(
        "--ssh-private-key",
        "key",
        type=InputFile(),
        help="The private key for SSH. [default: the keys of the SSH agent and of ~/.ssh]",
    ),
    "known_hosts": click.option(
        "--known-hosts",
        type=InputFile(),
        help="The file with the machines' host keys. [default: ~/.ssh/known_hosts]",
    ),
    "checks_host_keys": click.option(
        "--strict-host-key-checking/--no-strict-host-key-checking",
        "checks_host_keys",
        default=True,
        help="Refuse machines whose keys are not known. [default: refuse them]",
    ),
    "sudo": click.option(
        "--sudo", is_flag=True, help="Run the nodes as root. Without it, only `nft` uses sudo."
    ),
    "timeout_s": click.option(
        "--ssh-timeout",
        "timeout_s",
        type=Seconds(5, 3600),
        default=30.0,
        show_default=True,
        help="After this many seconds without contact, the run fails, and the machine heals its "
        "faults and stops its node by itself.",
    ),
    "uploads": click.option(
        "--upload",
        "uploads",
        type=UserPath(exists=True),
        multiple=True,
        help="Copy this file or directory, which the nodes' commands refer to, to each machine. "
        "May be repeated.",
    ),
    "directory": click.option(
        "--remote-directory",
        "directory",
        default="/var/tmp",
        show_default=True,
        help="Where each machine gets a new directory for the run.",
    ),
    "keeps_data": click.option(
        "--keep-data",
        "keeps_data",
        is_flag=True,
        help="Keep the run's directory on each machine afterwards.",
    ),
}
"""Each SSH option is keyed by the field of `Ssh` that it sets."""


def machine_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add --nodes and the SSH options, passed on as `nodes` and `ssh`.

    `nodes` is the number of nodes, or None for the default. `ssh` is None if the nodes run on this
    machine.
    """

    @wraps(command)
    def with_machines(nodes: str | None, nodes_file: Path | None, **others: Any) -> None:
        from jepsen.remote.logins import Ssh

        options = {name: others.pop(name) for name in _SSH}
        if nodes_file is None and (nodes is None or nodes.strip().lstrip("+-").isdecimal()):
            _refuse(_SSH, "needs other machines: add --nodes HOST,HOST,... or --nodes-file")
            command(nodes=None if nodes is None else _count(nodes.strip()), ssh=None, **others)
            return
        logins = _logins(nodes or "", nodes_file)
        _refuse(["links"], "is for nodes on this machine")
        if find_spec("asyncssh") is None:
            raise click.UsageError(
                "Other machines need the extra `ssh`: pip install asyncssh (docs/start/install.md)"
            )
        command(nodes=_count(str(len(logins))), ssh=Ssh(logins, **options), **others)

    for option in reversed([*_NODES, *_SSH.values()]):
        option(with_machines)
    return with_machines


def _count(text: str) -> int:
    if text.removeprefix("+").lstrip("0") not in map(str, range(1, NODES_MAX + 1)):
        raise click.BadParameter(
            f"a run has 1 to {NODES_MAX} nodes, not {text[:20]}", param_hint="'--nodes'"
        )
    return int(text)


def _logins(nodes: str, file: Path | None) -> Sequence[SshLogin]:
    from jepsen.remote import logins

    try:
        if file is None:
            return [logins.parse(each) for each in nodes.split(",")]
        _refuse(["nodes"], "cannot be combined with --nodes-file")
        return logins.read(file)
    except ValueError as error:
        hint = "'--nodes'" if file is None else "'--nodes-file'"
        raise click.BadParameter(str(error), param_hint=hint) from error


def _refuse(names: Collection[str], why: str) -> None:
    """Raise a usage error with the reason `why` if one of the named options is on the command
    line."""
    ctx = click.get_current_context()
    for param in ctx.command.params:
        name = param.name or ""
        if name in names and ctx.get_parameter_source(name) is ParameterSource.COMMANDLINE:
            raise click.UsageError(f"{'/'.join([*param.opts, *param.secondary_opts])} {why}.")
