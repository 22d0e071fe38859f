"""A real slow disk for each broker: the kernel limits its process's reads or writes.

Each process gets a cgroup of its own, with a limit on the device that holds the data. So the page
cache, read-ahead, `sendfile` and reads that must not wait all behave as on a slow disk. Other
processes are not affected. With version 1 of cgroups, only the writes of the process's own syncs
are limited, not those that the kernel begins. That needs root.
"""

import os
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Literal

BYTES_PER_SECOND = 125_000_000
SAMPLE_BYTES = 128 << 20
PREFIX = "quorate-bench-"
_CGROUPS = Path("/sys/fs/cgroup")
_READ = """
import sys, time
sys.stdin.readline()
begin = time.monotonic()
with open(sys.argv[1], "rb", buffering=0) as file:
    while file.read(1 << 20):
        pass
print(time.monotonic() - begin)
"""


def evict(paths: Iterable[Path]) -> None:
    """Drop these files from the page cache. Pages that were written need `os.sync` first."""
    for path in paths:
        with suppress(FileNotFoundError, IsADirectoryError), path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextmanager
def limited(
    directory: Path,
    pids: Iterable[int],
    kind: Literal["read", "write"] = "read",
    bytes_per_second: int = BYTES_PER_SECOND,
) -> Iterator[None]:
    """Limit each process on the disk of `directory`. Raises OSError if that is not possible
    here."""
    device = _device(directory)
    with ExitStack() as stack:
        for pid in pids:
            stack.enter_context(_limited(device, pid, kind, bytes_per_second))
        yield


def measured_mb_per_second(directory: Path) -> float:
    """How fast a plain program reads a file under the limit. Raises OSError like `limited`."""
    sample = directory / "sample"
    sample.write_bytes(os.urandom(1 << 20) * (SAMPLE_BYTES >> 20))
    os.sync()
    evict([sample])
    command = [sys.executable, "-c", _READ, str(sample)]
    with (
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as reader,
        limited(directory, [reader.pid]),
    ):
        seconds = float(reader.communicate(b"\n")[0])
    sample.unlink()
    return SAMPLE_BYTES / seconds / 1e6


def _device(directory: Path) -> str:
    """major:minor of the whole disk."""
    number = directory.stat().st_dev
    block = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve(strict=True)
    return ((block.parent if (block / "partition").exists() else block) / "dev").read_text().strip()


@contextmanager
def _limited(device: str, pid: int, kind: str, bytes_per_second: int) -> Iterator[None]:
    lines = Path(f"/proc/{pid}/cgroup").read_text().splitlines()
    member_of = {name: path[1:] for _, name, path in (line.split(":", 2) for line in lines)}
    if "blkio" in member_of:
        parent = former = _CGROUPS / "blkio" / member_of["blkio"]
        file, limit = f"blkio.throttle.{kind}_bps_device", f"{device} {bytes_per_second}"
    else:  # version 2, in which a cgroup that has processes cannot have limited children
        parent, former = _CGROUPS, _CGROUPS / member_of[""]
        file, limit = "io.max", f"{device} {kind[0]}bps={bytes_per_second}"
    _remove_abandoned(parent)
    cgroup = parent / f"{PREFIX}{pid}"
    cgroup.mkdir()
    try:
        (cgroup / file).write_text(limit)
        (cgroup / "cgroup.procs").write_text(str(pid))
        yield
    finally:
        with suppress(FileNotFoundError):
            for member in (cgroup / "cgroup.procs").read_text().split():
                with suppress(ProcessLookupError):
                    (former / "cgroup.procs").write_text(member)
        cgroup.rmdir()


def _remove_abandoned(parent: Path) -> None:
    """A run that was killed leaves empty cgroups."""
    for cgroup in parent.glob(f"{PREFIX}*"):
        if not Path("/proc", cgroup.name.removeprefix(PREFIX)).exists():
            with suppress(OSError):
                cgroup.rmdir()
