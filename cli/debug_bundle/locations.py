"""Finds brokers' files on this machine: from `quorate dev`, directories and settings files."""

import io
from collections.abc import Iterable
from dataclasses import dataclass, replace
from os.path import realpath
from pathlib import Path

from cli.dev import plan as plans
from cli.dev import temporary
from cli.offline.dump.readonly import ReadOnlyFile
from metadata.input import files, settings_files
from partitions.clients.tools.admin_port import address_of
from partitions.clients.tools.errors import Failed
from raftlog.addresses import Address
from raftlog.disk.properties import FILE_NAME

BESIDE = ("broker.toml", "broker.log")
"""`quorate dev` keeps a broker's settings and log under these names, beside its data directory."""


@dataclass(frozen=True, slots=True)
class LocalBroker:
    """The paths and addresses of one broker on this machine; None where unknown."""

    name: str
    """The broker's directory in the archive."""
    data: Path | None = None
    config: Path | None = None
    log: Path | None = None
    admin: Address | None = None
    kafka: Address | None = None


def find(
    directories: Iterable[Path], configs: Iterable[Path], bootstrap: Iterable[Address]
) -> list[LocalBroker]:
    """Locate the files of the brokers on this machine that a debug bundle should describe.

    Those are the brokers with the given data directories or settings files, and the brokers of any
    running `quorate dev` cluster that listens on one of the `bootstrap` addresses.
    """
    found = [broker for directory in directories for broker in of_directory(directory)]
    for config in configs:
        _merge(found, of_config(config))
    wanted = set(bootstrap)
    for root in temporary.running():
        brokers_here = of_directory(root)
        if any(broker.kafka in wanted for broker in brokers_here):
            for broker in brokers_here:
                _merge(found, broker)
    return found


def of_directory(directory: Path) -> list[LocalBroker]:
    """Locate the settings file, log and addresses of the broker whose data directory is
    `directory`.

    If `directory` holds a whole `quorate dev` cluster, do so for each of its brokers.
    """
    plan_file = directory / plans.PLAN_FILE
    if plan_file.is_file() and not (directory / FILE_NAME).exists():
        try:
            brokers = plans.load(plan_file).brokers
        except Failed:
            brokers = ()
        if brokers:
            return [
                LocalBroker(f"broker-{b.id}", b.data, b.config, b.log, b.admin, b.kafka)
                for b in brokers
            ]
    config, log = (directory.absolute().parent / name for name in BESIDE)
    broker = LocalBroker(directory.absolute().name or "data", directory)
    if config.is_file():
        broker = replace(of_config(config), name=broker.name, data=directory)
    return [replace(broker, log=log if log.is_file() else None)]


def of_config(config: Path) -> LocalBroker:
    """Locate a broker's data directory and admin port from its settings file, if that is
    readable."""
    broker = LocalBroker(config.stem, config=config)
    try:
        table = settings_files.parse_settings(read_settings(config), str(config)).values
    except OSError, ValueError:
        return broker
    data = table.get("log.dirs", table.get("log.dir"))
    return replace(
        broker,
        data=files.expanded(data) if isinstance(data, str) and data else None,
        admin=address_of(table.get("admin.listener")),
    )


def read_settings(config: Path) -> str:
    """Return a settings file's text. Raises OSError, or ValueError if it is binary or too long."""
    file = ReadOnlyFile(config)  # does not wait for a pipe
    try:
        data = io.BytesIO(file.pread(files.SETTINGS.bytes_max + 1, 0))
    finally:
        file.close()
    data.name = str(config)
    return settings_files.read_settings(data)


def _merge(found: list[LocalBroker], broker: LocalBroker) -> None:
    """Add `broker`, or merge it into the one with the same data directory."""
    for number, there in enumerate(found):
        if _same(there.data, broker.data):
            found[number] = LocalBroker(
                there.name,
                there.data,
                broker.config or there.config,
                there.log or broker.log,
                there.admin or broker.admin,
                there.kafka or broker.kafka,
            )
            return
    found.append(broker)


def _same(one: Path | None, other: Path | None) -> bool:
    return one is not None and other is not None and realpath(one) == realpath(other)
