"""Check whether a container's data directory is empty, and format it."""

import fcntl
import os
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from cli.container.settings import DATA, Container
from cli.container.users import first_records
from metadata.cluster.records import FirstUser
from metadata.cluster.settings import workers
from partitions.clients.tools.errors import PreconditionFailed
from partitions.clients.tools.provisioning.formatting import format_directory, refuse_weak_secret
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.properties import FILE_NAME, Properties, read_properties, verify_properties

_OF_A_BROKER: Final = ("wal", "peers")
"""Every data directory on which a broker has run has these entries. Unlike `storage format`, a
container formats unasked, so it does not even accept an empty `wal`."""


def formatted(container: Container) -> Properties | None:
    """Return the data directory's properties, or None if it is empty. Raises Misconfigured or
    Failed."""
    data = container.data
    try:
        data.mkdir(parents=True, exist_ok=True)
        if not os.access(data, os.W_OK):
            raise PermissionError(0, "Permission denied")
    except OSError as error:
        raise PreconditionFailed(
            f"log.dirs {data}: {error.strerror}. Mount a volume there that user {os.getuid()} may "
            f"write to; the image's own is {DATA}"
        ) from error
    # A used directory without its properties file is damaged, not empty, and is never formatted.
    used = any((data / name).exists() for name in _OF_A_BROKER)
    if not used and not (data / FILE_NAME).exists():
        return None
    if (data / "bootstrap.checkpoint").exists() or (
        data / "replication-offset-checkpoint"
    ).exists():
        raise PreconditionFailed(
            f"log.dirs {data} has the data of Apache Kafka, which quorate does not read: use an "
            "empty volume"
        )
    found = read_properties(OsFileSystem(data))
    verify_properties(found, cluster_id=container.cluster_id or None, node_id=container.node)
    return found


def format_once(container: Container, wanted: Properties) -> Properties:
    """Format the data directory unless another process just has, and return its actual
    properties."""
    # The waiting container and `quorate container bootstrap` may both get here, hence the lock.
    with _locked(container.data):
        if formatted(container) is None:
            first: tuple[FirstUser, ...] = ()
            if wanted.replica in wanted.founders:
                refuse_weak_secret(container.settings)
                first = first_records(container, wanted.cluster_id)
            format_directory(container.data, wanted, ignore_formatted=False, users=first)
    return read_properties(OsFileSystem(container.data))


def format_workers(container: Container, first: Properties) -> None:
    """Format the missing data directories of the container's additional brokers (`broker.workers`),
    for the cluster of the first broker, whose meta.properties are `first`."""
    for number in range(1, container.settings.integer("broker.workers")):
        data = Path(workers.directory(str(container.data), number))
        if not any((data / name).exists() for name in (FILE_NAME, *_OF_A_BROKER)):
            own = workers.node_id(first.node_id, number), secrets.token_bytes(16)
            wanted = Properties(first.cluster_id, *own, first.voters, first.recovery)
            format_directory(data, wanted, ignore_formatted=False)


@contextmanager
def _locked(directory: Path) -> Iterator[None]:
    fd = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX)
        yield
    finally:
        os.close(fd)
