"""Records every forced recovery in the file `recovery.log` of the data directory.

The file has one JSON object per line, which is appended and synced before and after each step. The
report of each forced recovery is saved beside it, for the other survivors to follow.
"""

import json
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from partitions.broker.replicas.reopening import RECOVERY_LOG
from raftlog.disk.fs import sync_or_truncate
from raftlog.seams import FileSystem

LOG_NAME = RECOVERY_LOG


def record(fs: FileSystem, wall_ms: int, step: str, facts: Mapping[str, Any]) -> None:
    """Durably append a line about `step` to `recovery.log`. `wall_ms` is its time, in milliseconds
    since 1970 UTC."""
    when = datetime.fromtimestamp(wall_ms / 1000, UTC).isoformat(timespec="milliseconds")
    line = json.dumps({"time": when, "step": step, **facts}, ensure_ascii=False)
    file = fs.open(LOG_NAME, create=True)
    try:
        size = file.size()
        file.pwrite([line.encode() + b"\n"], size)
        sync_or_truncate(file, size)
    finally:
        file.close()
    fs.sync_directory("")


def keep_report(fs: FileSystem, wall_ms: int, text: str) -> str:
    """Durably save `text`, the JSON report of a forced recovery, in a new file of the data
    directory, and return the file's name."""
    when = datetime.fromtimestamp(wall_ms / 1000, UTC).strftime("%Y%m%dT%H%M%S.%f")[:-3]
    name = f"recovery-{when}.json"
    file = fs.open(name, create=True)
    try:
        file.truncate(0)
        file.pwrite([text.encode() + b"\n"], 0)
        file.sync()
    finally:
        file.close()
    fs.sync_directory("")
    return name
