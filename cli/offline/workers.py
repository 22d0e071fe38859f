"""Finds the directories of a machine's further workers (`broker.workers`), which lie inside the
first worker's."""

import os
from pathlib import Path

from cli.terminal.output import note
from metadata.cluster.settings.workers import WORKERS_MAX, directory
from raftlog.disk.properties import FILE_NAME


def other_workers(data: Path, configured: int = 1) -> list[Path]:
    """Return the directories of the `configured` workers but the first, and all other formatted
    ones: `broker start --workers` may have run more than the settings file says."""
    paths = [Path(directory(str(data), number)) for number in range(1, WORKERS_MAX)]
    return [
        path
        for number, path in enumerate(paths, 1)
        if number < configured or os.path.isfile(path / FILE_NAME)
    ]


def note_skipped_workers(data: Path) -> None:
    """Name the directories that a command which works on `data` alone leaves out."""
    if skipped := other_workers(data):
        note(
            "quorate: this skips the directories of the machine's other workers, each of which is "
            f"a broker of its own: {', '.join(map(str, skipped))}"
        )
