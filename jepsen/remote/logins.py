"""Describes the remote machines of a run and how to log in to them, and parses their addresses."""

import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from metadata.input.files import SETTINGS, InvalidFile, read_text

TIMEOUT_S: Final = 30.0
DIRECTORY: Final = "/var/tmp"
_LOGIN: Final = re.compile(
    r"(?:(?P<user>[^\s:]+)@)?(?P<host>\w[\w.-]{0,252})(?::(?P<port>[0-9]{1,5}))?", re.ASCII
)


class SshLogin(NamedTuple):
    """The SSH address of one machine. A missing user or port comes from the test's SSH options for
    all machines, or else from ~/.ssh/config."""

    host: str
    user: str | None = None
    port: int | None = None

    def __str__(self) -> str:
        return self.host if self.port is None else f"{self.host}:{self.port}"


class Ssh(NamedTuple):
    """The remote machines of a run, in the order of their nodes, and the SSH options for all of
    them."""

    logins: Sequence[SshLogin]
    user: str | None = None
    port: int | None = None
    key: Path | None = None
    """The private key. With None, the keys of the SSH agent and those that `ssh` would use are
    tried."""
    known_hosts: Path | None = None
    checks_host_keys: bool = True
    sudo: bool = False
    """Whether the test's helper program on each remote machine, and so the node that it starts,
    runs as root through sudo."""
    timeout_s: float = TIMEOUT_S
    """After this many seconds of silence, the test runner and its helper program on a remote
    machine each consider the other lost."""
    uploads: Sequence[Path] = ()
    """Files and directories that are copied to each machine."""
    directory: str = DIRECTORY
    """On each machine, the run's temporary directory is created inside this one."""
    keeps_data: bool = False

    def arguments(self) -> list[str]:
        """Return the arguments of `quorate jepsen run` that select these machines and options."""
        nodes = (f"{each.user}@{each}" if each.user else str(each) for each in self.logins)
        values = [
            ("nodes", ",".join(nodes)),
            ("username", self.user),
            ("ssh-port", self.port),
            ("ssh-private-key", self.key),
            ("known-hosts", self.known_hosts),
            ("ssh-timeout", self.timeout_s != TIMEOUT_S and f"{self.timeout_s:g}"),
            ("remote-directory", self.directory != DIRECTORY and self.directory),
            *(("upload", path) for path in self.uploads),
        ]
        flags = {
            "no-strict-host-key-checking": not self.checks_host_keys,
            "sudo": self.sudo,
            "keep-data": self.keeps_data,
        }
        words = [word for name, value in values if value for word in (f"--{name}", str(value))]
        return words + [f"--{name}" for name, is_set in flags.items() if is_set]


def parse(text: str) -> SshLogin:
    """Parse `[USER@]HOST[:PORT]`. Raise ValueError if the text has another form."""
    match = _LOGIN.fullmatch(text.strip())
    port = int(match["port"]) if match and match["port"] else None
    if match is None or match["host"].isdigit() or not (port is None or 0 < port < 65_536):
        raise ValueError(
            f"{text[:80]!r} is not a machine: write [USER@]HOST[:PORT], with a name or an IPv4 "
            "address"
        )
    return SshLogin(match["host"], match["user"], port)


def read(path: Path) -> list[SshLogin]:
    """Read a file with one machine per line, and comments after `#`. Raise InvalidFile if it is
    bad."""
    found = []
    for number, line in enumerate(read_text(path, SETTINGS).split("\n"), start=1):
        if text := line.partition("#")[0].strip():
            try:
                found.append(parse(text))
            except ValueError:
                raise InvalidFile(path, "write one [USER@]HOST[:PORT] a line", number) from None
    if not found:
        raise InvalidFile(path, "the file names no machine")
    return found
