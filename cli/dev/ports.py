"""Checks that ports are free, and finds the processes that use them."""

import errno
import os
import socket
from collections import Counter
from collections.abc import Iterable

from partitions.clients.tools.errors import Failed, Invalid, PreconditionFailed
from raftlog import system
from raftlog.addresses import Address

_FOR_BROKERS = (
    '--port 0 picks free ones (`make quorum ARGS="--port 0"`; a directory kept with --data-dir '
    "stays with its ports)"
)


def check(addresses: Iterable[Address], advice: str = _FOR_BROKERS) -> None:
    """Raise PreconditionFailed if an address cannot be bound. `advice` tells how to choose
    another."""
    for address in addresses:
        if (problem := try_to_listen(address)) is not None:
            raise refusal(address, problem, advice)


def check_distinct(ports: Iterable[int]) -> None:
    """Raises Invalid if the options give one port two uses. 0 stands for any free one."""
    for port, uses in Counter(ports).items():
        if port and uses > 1:
            raise Invalid(
                f"port {port} would be used twice: change --console-port, --registry-port or "
                "--store-port"
            )


def refusal(address: Address, problem: OSError, advice: str) -> Failed:
    """Build the error for an address that cannot be bound, naming the process that uses it."""
    if problem.errno == errno.EADDRINUSE:
        text = (
            f"port {address.port} is in use{_by_whom(address.port)}, or use other ports: {advice}"
        )
    else:
        text = f"cannot listen on {address}: {problem.strerror}"
    return PreconditionFailed(text)


def try_to_listen(address: Address) -> OSError | None:
    """Try to listen on an address, and return the error, or None if a broker could listen there."""
    # macOS lets the probe bind beside a process that listens on all addresses, as Docker does.
    if system.is_listening((address.host, address.port)):
        return OSError(errno.EADDRINUSE, os.strerror(errno.EADDRINUSE))
    with socket.socket() as probe:
        # As the broker does: connections of a former run in TIME_WAIT don't prevent binding.
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((address.host, address.port))
            probe.listen(1)
        except OSError as error:
            return error
    return None


def _by_whom(port: int) -> str:
    """Return a phrase that names the process that uses the port, and how to stop it."""
    pid = system.listener_of(port)
    process = None if pid is None else system.describe(pid)
    if process is None:
        return "; stop the process that listens there"
    who = f" by {process.name} (pid {pid})"
    dev = process.parent
    if not _is_dev(dev):
        return f"{who}; stop that process"
    return (
        f"{who}, a broker of the `quorate dev` with pid {dev}, which would start it again; stop "
        f"that one (Ctrl-C, or kill {dev})"
    )


def _is_dev(pid: int) -> bool:
    """Return whether a process's command line looks like that of `quorate dev`."""
    words = process.arguments if (process := system.describe(pid)) else []
    return "dev" in words and any(word == "cli.main" or "quorate" in word for word in words)
