"""Creates, lists and reads the directories of stored runs."""

import shutil
from collections.abc import Iterable, Iterator, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final

from jepsen.clients.client import Unsuitable
from jepsen.histories import files
from jepsen.histories.operation import Op
from metadata.input.files import REPORT as REPORT_KIND
from metadata.input.files import InvalidFile, read_json

HISTORY: Final = "history.jsonl"
NEEDED: Final = {"workload", "system", "faults", "seed", "ended", "verdict"}
"""A test run's `results.json` must have these fields, or it is refused as invalid."""
RESULTS: Final = "results.json"
REPORT: Final = "report.html"
LATEST: Final = "latest"
STAMP: Final = "stamp"
"""The key of `stamp_of` in a run's results."""


def directory_in(store: Path, name: str, *, is_latest: bool = True) -> Path:
    """Create and return the directory `store/name/TIME` for a new run, and point the link
    `store/name/latest` to it. With `is_latest`, `store/latest` points to it too."""
    parent = store / name.replace(":", ".")
    directory = parent / datetime.now(UTC).strftime("%Y%m%dT%H%M%S.%f")
    directory.mkdir(parents=True)
    for link in (parent / LATEST, store / LATEST) if is_latest else (parent / LATEST,):
        _point(link, directory)
    return directory


def remove(directory: Path) -> None:
    """Delete a run. The links `latest` to it go to the run before it, if there is one."""
    parent, store = directory.parents[:2]
    links = [each / LATEST for each in (parent, store)]
    links = [link for link in links if link.resolve() == directory.resolve()]
    shutil.rmtree(directory, ignore_errors=True)
    left = [each for each in runs(store) if each.parent == parent]
    for link in links:
        if left:
            _point(link, left[-1])
        else:
            link.unlink(missing_ok=True)


def _point(link: Path, directory: Path) -> None:
    link.unlink(missing_ok=True)
    link.symlink_to(directory.relative_to(link.parent))


def history_of(path: Path) -> Iterable[Op]:
    """Open the history in a run's directory or in a file. Each iteration reads the file again.

    Raise ValueError if the file is invalid.
    """
    return files.read(path / HISTORY if path.is_dir() else path)


def read_results(directory: Path) -> dict[str, Any]:
    """Read the results that `runs.write_results` wrote. Raise Unsuitable if they are missing or
    invalid."""
    try:
        document = read_json(directory / RESULTS, REPORT_KIND)
        if isinstance(document, dict) and document.keys() >= NEEDED:
            return document
    except InvalidFile as error:
        raise Unsuitable(f"{directory} is not the directory of a run: {error}") from error
    raise Unsuitable(f"{directory} is not the directory of a run")


def stamp_of(directory: Path) -> list[int] | None:
    """Return what tells a run from its copies, which anybody may have edited: the inode of its
    history, and that inode's last change. No archive sets that time, while inodes are reused."""
    try:
        status = (directory / HISTORY).lstat()
    except OSError:
        return None
    return [status.st_ino, status.st_ctime_ns]


def is_original(directory: Path, results: Mapping[str, Any]) -> bool:
    """Return whether the run with these results was made in this very directory."""
    stamp = stamp_of(directory)
    return stamp is not None and results.get(STAMP) == stamp


def runs(store: Path) -> Iterator[Path]:
    """Iterate over the directories of all stored runs, the oldest first."""
    folders = (path.parent for path in store.glob(f"*/*/{RESULTS}"))
    found = [each for each in folders if not (each.is_symlink() or each.parent.is_symlink())]
    return iter(sorted(found, key=lambda path: path.name))
