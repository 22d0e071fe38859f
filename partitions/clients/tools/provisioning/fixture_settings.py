"""Checks the broker settings that a test gives to the pytest fixture."""

from collections.abc import Iterable
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from metadata.cluster.settings.loading import InvalidSettings, load_settings
from partitions.clients.tools.errors import SettingsRefused

OWNED: Final = {
    "the fixture chooses free ports: `kafka.bootstrap` has them, and `kafka_port` fixes one": (
        *("*listeners", "*.listener", "*listener.name*", "listener.security.protocol.map"),
    ),
    "the fixture forms the cluster: `bad_day(brokers=...)` sets its size": (
        *("node.id", "broker.id", "broker.workers", "controller.quorum.*"),
    ),
    "the fixture keeps the data in a temporary directory, which it removes": (
        *("log.dir", "log.dirs"),
    ),
    "the fixture needs access itself: `secure=True` turns on TLS, SCRAM and ACLs": (
        *("authorizer.class.name", "super.users", "sasl.enabled.mechanisms", "ssl.key*"),
        *("ssl.truststore.*", "security.inter.broker.protocol", "unsafe.open.peers"),
    ),
}
"""The patterns of the settings that a test cannot give, by the reason."""


def check(given: Iterable[str], config: Path) -> None:
    """Raise SettingsRefused if the fixture owns one of the settings named in `given`, or if a
    broker would refuse the file `config`, which has them beside the fixture's own."""
    owned = [
        f"the setting {name} cannot be changed, because {reason}"
        for name in given
        for reason, patterns in OWNED.items()
        if any(fnmatchcase(name, pattern) for pattern in patterns)
    ]
    if owned:
        raise SettingsRefused("\n".join(owned))
    try:
        load_settings(config.read_text(encoding="utf-8"), file_name="settings")
    except InvalidSettings as error:
        raise SettingsRefused(str(error)) from error
