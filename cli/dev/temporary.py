"""Create temporary directories for dev clusters, and remove those that killed `quorate dev`
processes left behind.

Each process holds a lock on a file in its directory. When it is killed the kernel releases the
lock, and the next `quorate dev` removes the directories whose file is unlocked. A directory that is
kept on purpose, for its logs or as --data-dir, has no lock file.
"""

import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from raftlog.disk.properties import LOCK_NAME
from raftlog.whole_writes import write_all

PREFIX = "quorate-dev-"
LOCK_FILE = "dev.lock"
BROKER_LOCKS = f"broker-*/data/{LOCK_NAME}"


@contextmanager
def locked_directory() -> Iterator[Path]:
    """Create a temporary directory for a dev cluster, and yield it while holding a file lock that
    marks it as in use. The caller must remove the directory."""
    directory = Path(tempfile.mkdtemp(prefix=PREFIX))
    # Locked first and renamed then, so that no other process sees it unlocked.
    draft = directory / f".{LOCK_FILE}"
    descriptor = os.open(draft, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        write_all(descriptor, f"{os.getpid()}\n".encode())
        draft.rename(directory / LOCK_FILE)
        yield directory
    finally:
        os.close(descriptor)


def keep(directory: Path) -> None:
    """Remove a directory's lock file, so that later runs do not delete the directory as
    abandoned."""
    (directory / LOCK_FILE).unlink(missing_ok=True)


def remove_abandoned() -> list[Path]:
    """Remove the temporary directories that this user's killed `quorate dev` processes left behind,
    and return their paths."""
    return [each for each in _all() if _remove_if_abandoned(each)]


def running() -> list[Path]:
    """Return the temporary directories of this user's running dev clusters."""
    return [each for each in _all() if _is_running(each)]


def _all() -> list[Path]:
    return sorted(Path(tempfile.gettempdir()).glob(f"{PREFIX}*"))


def _is_running(directory: Path) -> bool:
    try:
        mine = not directory.is_symlink() and directory.stat().st_uid == os.getuid()
        return mine and _is_locked(directory / LOCK_FILE)
    except OSError:  # no lock, or gone in the meantime
        return False


def _remove_if_abandoned(directory: Path) -> bool:
    try:
        if directory.is_symlink() or directory.stat().st_uid != os.getuid():
            return False
        # Brokers outlive a killed supervisor for a moment, so their locks must be free too.
        locks = [directory / LOCK_FILE, *directory.glob(BROKER_LOCKS)]
        if not locks[0].exists() or any(map(_is_locked, locks)):
            return False
        shutil.rmtree(directory)
    except OSError:  # removed in the meantime, or another user's
        return False
    return True


def _is_locked(path: Path) -> bool:
    descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    finally:
        os.close(descriptor)
    return False
