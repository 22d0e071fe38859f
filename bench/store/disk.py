"""The peak disk use of a member whose keys are rewritten at full speed.

    python -m bench.store.disk QUOTA_MIB...

The store is eight tenths full, and its history takes the rest of the quota. The files are measured
after each write, until five times the quota, and at least 400 MiB, are written.
"""

import sys
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from bench.table import say
from metadata import NoSpace, StoreLimits, blocking
from raftlog import free_ports

MIB = 2**20
VALUE = bytes(500_000)


def used_bytes(directory: Path) -> int:
    total = 0
    for path in directory.rglob("*"):
        with suppress(FileNotFoundError):
            total += path.stat().st_blocks * 512
    return total


def peak_bytes(directory: Path, quota: int) -> int:
    address = f"127.0.0.1:{free_ports.pick(1)[0]}"
    keys = max(1, int(0.8 * quota) // len(VALUE))
    peak = written = 0
    limits = StoreLimits(quota_bytes=quota)
    with blocking.open(directory, address, limits=limits, timeout=60) as store:
        while written * len(VALUE) < max(5 * quota, 400 * MIB):
            try:
                store.put(str(written % keys), VALUE)
                written += 1
            except NoSpace:  # The history is being shortened.
                time.sleep(0.01)
            peak = max(peak, used_bytes(directory))
    return peak


def main() -> None:
    for quota_mib in map(int, sys.argv[1:]):
        with tempfile.TemporaryDirectory() as folder:
            peak = peak_bytes(Path(folder, "store"), quota_mib * MIB)
        say(f"quota {quota_mib} MiB: at most {peak // MIB} MiB on disk")


if __name__ == "__main__":
    main()
