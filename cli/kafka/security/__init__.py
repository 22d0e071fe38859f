"""TLS and logins of the connections that commands make without librdkafka.

They take librdkafka's settings, so that one file (`--client-config`) serves all commands:
`settings` reads them, `stores` their files, `tls` encrypts, and `logins` logs in, with
`scram`.

A command talks to one cluster, but the functions that query its brokers know only addresses. The
settings are therefore kept here while a command runs. Every command imports this module, so it
imports nothing that takes long.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

ClientSettings = tuple[tuple[str, str], ...]

_in_use: ClientSettings = ()


class Refused(OSError):
    """No connection with these settings. The text says why, and which one to change."""


@contextmanager
def client_settings(settings: ClientSettings) -> Iterator[None]:
    """Use these settings for all connections in the block, on all threads."""
    global _in_use
    former, _in_use = _in_use, settings
    try:
        yield
    finally:
        _in_use = former


def in_use() -> ClientSettings:
    """The settings of the command that runs."""
    return _in_use
