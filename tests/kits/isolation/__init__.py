"""No test reaches a server that it did not start.

In pytest's process, and in every Python process that inherits its environment:

- Commands without an address go to a port that pytest holds, and at which nothing listens.
- A look-up of a foreign name is refused. So is a connection to a default port, or to an address
  that is neither loopback nor on a link that a test has made. The test then fails.
- Names that end in `.invalid` are unknown, without a question to a name server.

Processes in a network namespace of a test are free, since all servers there are the test's.
"""

import atexit
import os
import socket
import tempfile
from pathlib import Path

from tests.kits.isolation import sitecustomize

FOLDER = str(Path(__file__).parent)
"""A test that sets PYTHONPATH for a process adds this folder: see `python_path`."""


def python_path(*folders: object) -> str:
    """A value for PYTHONPATH with these folders, which keeps the process isolated."""
    return os.pathsep.join([*map(str, folders), FOLDER])


def begin() -> sitecustomize.Rules:
    """Isolate this process and its children, unless an outer run of pytest has done that."""
    if sitecustomize.VARIABLE in os.environ:
        return sitecustomize.inherited()
    held = socket.socket()
    held.bind(("127.0.0.1", 0))
    descriptor, report = tempfile.mkstemp(prefix="isolation-")
    os.close(descriptor)
    os.chmod(report, 0o622)  # Some tests start processes as another user.
    atexit.register(_end, held, report, os.getpid())
    interfaces = " ".join(interface for interface, _, _ in sitecustomize.routes())
    fields = [report, str(held.getsockname()[1]), sitecustomize.namespace(), interfaces]
    os.environ[sitecustomize.VARIABLE] = "\n".join(fields)
    os.environ["PYTHONPATH"] = python_path(*filter(None, [os.environ.get("PYTHONPATH")]))
    return sitecustomize.install()


def _end(held: socket.socket, report: str, owner: int) -> None:
    held.close()
    if os.getpid() == owner:
        os.unlink(report)


RULES = begin()


def refused() -> list[str]:
    """What was refused since the last call, one sentence for each attempt."""
    with open(RULES.report, "r+", encoding="utf-8") as file:
        lines = file.read().splitlines()
        if lines:
            file.truncate(0)
    return sorted(set(lines))
