"""Loads a broker's settings, for all commands that start a broker or prepare its directory."""

import os
from pathlib import Path
from typing import TYPE_CHECKING

from cli.variables import COMMAND_LINE_VARIABLES
from partitions.clients.tools.errors import SettingsRefused

if TYPE_CHECKING:
    from metadata.cluster.settings.loading import BrokerSettings


def load(
    config: Path | None,
    overrides: tuple[tuple[str, str], ...],
    workers: int | None = None,
    environment: dict[str, str] | None = None,
) -> BrokerSettings:
    """Load the settings from file, environment and flags, and check them together. `workers`
    overrides the setting broker.workers."""
    from socket import getfqdn

    from metadata.cluster.settings.loading import load_settings
    from metadata.input.settings_files import read_settings
    from raftlog.errors import Misconfigured

    try:
        return load_settings(
            None if config is None else read_settings(config),
            dict(os.environ) if environment is None else environment,
            dict(overrides) | ({} if workers is None else {"broker.workers": str(workers)}),
            file_name=str(config or "no file"),
            ignored_environment=COMMAND_LINE_VARIABLES,
            host_name=getfqdn,
        )
    except Misconfigured as error:
        raise SettingsRefused(str(error)) from error


def certificate_warnings(settings: BrokerSettings) -> list[str]:
    """Open the certificates as a starting broker does, and return what is wrong with them.

    A file that cannot be read only gets a warning, because it may be mounted later.
    """
    if not any("ssl." in name for name in settings.static):
        return []  # This spares importing the broker.
    from partitions.broker.server.host.tls import BrokerTls
    from raftlog.errors import Misconfigured

    try:
        return BrokerTls(settings).warnings()
    except Misconfigured as error:
        return [f"a broker would not start on this machine: {error}"]
