"""The fork server of a process that supervises the brokers of a cluster for tests."""

import atexit
import gc
from importlib import import_module
from typing import Final

from cli.lean_imports import import_crc32c, import_structlog
from raftlog.fork_server import ForkServer
from raftlog.launcher import compiled

SERVER: Final = ForkServer()
"""It runs only if `launch` was called, so never in a program that merely calls our commands."""
OF_BROKERS: Final = ("cli.commands.broker", "partitions.broker.server.host.process")


def launch() -> None:
    """Launch the server, as `ForkServer.launch` describes.

    Only libraries are imported before, because the supervisor runs as plain Python, and its brokers
    may be compiled. Both import the rest at the same time.
    """
    gc.disable()  # it would scan modules again and again, which are never freed
    try:
        import_module("trio")
        import_structlog()
        import_crc32c()
        gc.freeze()
        SERVER.launch(_import_broker)
    finally:
        gc.enable()
    atexit.register(SERVER.close)


def _import_broker() -> None:
    compiled.use()
    for name in OF_BROKERS:
        import_module(name)
