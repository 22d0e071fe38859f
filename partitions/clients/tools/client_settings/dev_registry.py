"""Tells commands the URL of the schema registry of `quorate dev`, if it is not the default URL.

Commands would otherwise go to the default URL, which may be that of another cluster's registry. The
URL is in a file beside the profiles, and is valid only while `quorate dev` holds the file's lock.
"""

import errno
import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from partitions.clients.tools.client_settings import profiles
from raftlog.whole_writes import write_all

URL_BYTES_MAX: Final = 256


def _path() -> Path:
    return profiles.directory() / "dev-registry"


@contextmanager
def published(url: str) -> Iterator[None]:
    """Tell other commands, through a file, that the schema registry of `quorate dev` is at `url`,
    for as long as the body of the `with` statement runs. Raises OSError."""
    path = _path()
    if str(path).startswith("~"):
        raise FileNotFoundError(errno.ENOENT, "there is no home directory", str(path))
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    draft = path.with_name(f".{path.name}.{os.getpid()}")
    with draft.open("wb", buffering=0) as file:
        # Lock and fill the file before it gets its name, so that readers never see it unlocked or
        # half written. A crash releases the lock, which invalidates the URL.
        fcntl.flock(file, fcntl.LOCK_EX)
        write_all(file.fileno(), url.encode())
        draft.replace(path)
        try:
            yield
        finally:
            with suppress(OSError):
                path.unlink()


def url() -> str | None:
    """Return the registry URL that a running `quorate dev` has published, or None."""
    with suppress(OSError), _path().open("rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return file.read(URL_BYTES_MAX).decode(errors="replace")
    return None
