"""Add information about a broker on this machine to the debug bundle: its settings, its
meta.properties, a listing of its data directory, any corruption found there, and the end of its
application log."""

import os
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from cli.debug_bundle.contents import BundleContents
from cli.debug_bundle.locations import LocalBroker, read_settings
from cli.offline.dump.directory import DumpSelection
from cli.offline.dump.directory import dump as lines
from cli.offline.dump.readonly import ReadOnlyFile
from cli.offline.dump.trust import WAL, root_of
from metadata.cluster.settings.table import ALIASES, BROKER_CONFIGS
from metadata.input import redaction
from metadata.input.files import InvalidFile
from partitions.clients.kafka.dialing import reason_of
from raftlog.disk.known_peers import FILE_NAME as ACQUAINTANCES
from raftlog.disk.properties import FILE_NAME, LOCK_NAME
from raftlog.system import lock_holder

LOG_BYTES_MAX = 1 << 20
"""The bundle includes this many bytes from the end of each log."""
FILES_MAX = 20_000
"""The listing of one data directory has at most this many files."""
DAMAGE_S = 10.0
"""Checking one data directory for damage stops after this time."""
DAMAGE_LINES_MAX = 1_000
IDENTITY = (FILE_NAME, ACQUAINTANCES)
"""The files of a data directory with the broker's ids and its known peers. They contain no secrets,
so the debug bundle includes them unchanged."""
IDENTITY_BYTES_MAX = 1 << 20


def describe(contents: BundleContents, broker: LocalBroker) -> None:
    """Add a local broker's settings and a description of its data directory to the bundle."""
    below = f"local/{broker.name}"
    if broker.config is not None:
        try:
            known = {**BROKER_CONFIGS, **ALIASES}
            found = redaction.settings(read_settings(broker.config), known, broker.config.name)
            contents.add_json(f"{below}/settings.json", {"file": str(broker.config), **found})
        except (OSError, ValueError) as error:
            contents.miss(f"{below}/settings.json", _reason(broker.config, error))
    if broker.data is not None:
        _directory(contents, below, broker.data)


def _directory(contents: BundleContents, below: str, data: Path) -> None:
    if not data.is_dir():
        contents.miss(f"{below}/files.json", f"{data}: there is no such directory")
        return
    for name in IDENTITY:
        if name != FILE_NAME and not (data / name).exists():
            continue  # a broker that never connected to another has no such file
        try:
            if (data / name).is_symlink():
                raise ValueError(
                    "the file is left out: it is a symbolic link, which may point to any file"
                )
            contents.add(f"{below}/{name}", _read(data / name, IDENTITY_BYTES_MAX))
        except (OSError, ValueError) as error:
            contents.miss(f"{below}/{name}", _reason(data / name, error))
    try:
        contents.add_json(f"{below}/files.json", listing(data))
        contents.add_json(f"{below}/damage.json", damage(data))
    except OSError as error:
        contents.miss(f"{below}/files.json", _reason(data, error))


def listing(data: Path, most: int = FILES_MAX) -> dict[str, Any]:
    """List the files below a directory with their sizes and times, without following links."""
    rows: list[dict[str, Any]] = []
    cut = False
    for row in _files(data):
        if len(rows) == most:
            cut = True
            break
        rows.append(row)
    return {"directory": str(data), "cut": cut, "files": rows}


def _files(data: Path) -> Iterator[dict[str, Any]]:
    for above, directories, names in os.walk(data):
        directories.sort()
        for name in sorted(names):
            path = Path(above, name)
            try:
                about = path.lstat()
            except OSError:  # removed in the meantime
                continue
            yield {
                "name": str(path.relative_to(data)),
                "bytes": about.st_size,
                "allocated_bytes": about.st_blocks * 512,
                "changed_at": datetime.fromtimestamp(about.st_mtime, UTC).isoformat(),
            }


def damage(data: Path, limit_s: float = DAMAGE_S) -> dict[str, Any]:
    """Return the damage that `quorate log dump --damage` finds within `limit_s`.

    A directory on which a broker is running is not checked.
    """
    found: dict[str, Any] = {"looked_through": "nothing", "damaged": []}
    holder = lock_holder(data / LOCK_NAME)
    if holder is not None:
        return {**found, "why": f"a broker is running on it (process {holder})"}
    began, root = time.monotonic(), root_of(data)
    if root is None or root.path != data.resolve():
        return {
            **found,
            "why": f"not a broker's directory: it has neither {FILE_NAME} nor {WAL}.used",
        }
    rows: list[dict[str, Any]] = found["damaged"]
    for line in lines(data, root, DumpSelection()):
        if line.damage is not None:
            rows.append({"file": line.file, "at": line.at, "damage": line.damage})
        if len(rows) >= DAMAGE_LINES_MAX or time.monotonic() - began > limit_s:
            why = f"stopped in {line.file}, after {time.monotonic() - began:.0f} s"
            return {**found, "looked_through": "a part", "why": why}
    return {**found, "looked_through": "everything", "why": None}


def add_log(contents: BundleContents, below: str, log: Path) -> None:
    """Add the end of a broker's log."""
    name = f"{below}/{log.name}"
    try:
        data, of_bytes = tail(log)
    except (OSError, ValueError) as error:
        contents.miss(name, _reason(log, error))
        return
    contents.add(name, data, of_bytes)


def tail(log: Path, most: int = LOG_BYTES_MAX) -> tuple[bytes, int]:
    """Return the last whole lines of a log with secrets redacted, and the file's size in bytes.

    Raises ValueError for files that are not logs: those in a broker's data directory, and those
    with zero bytes in them. Segments of partitions are named `.log` too, and contain records.
    """
    for above in Path(os.path.realpath(log)).parents:
        if (above / FILE_NAME).exists() or (above / f"{WAL}.used").exists():
            raise ValueError(f"this is a file in the data directory {above}, not a log")
    file = ReadOnlyFile(log)
    try:
        size = file.size()
        data = file.pread(most, max(0, size - most))
    finally:
        file.close()
    if b"\0" in data:
        raise ValueError("the file contains zero bytes, so it is not a log")
    if size > most:
        data = data.partition(b"\n")[2]
    return redaction.log_text(data.decode(errors="replace")).encode(), size


def _read(path: Path, most: int) -> bytes:
    file = ReadOnlyFile(path)
    try:
        return file.pread(most, 0)
    finally:
        file.close()


def _reason(path: Path, error: Exception) -> str:
    if isinstance(error, OSError):
        return f"{path}: {reason_of(error)}"
    return str(error) if isinstance(error, InvalidFile) else f"{path}: {error}"
