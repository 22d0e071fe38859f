"""Runs `quorate` for a broker of the run, with what no setting can arrange.

The arguments are the kind of the planted leak, which may be empty, the data directory, the length
of the run in seconds, and then those of `quorate`.
"""

import sys
from pathlib import Path
from runpy import run_module

from bench.endurance import leak
from raftlog.launcher import compiled


def shrink_catalogs() -> None:
    """Make each log drop the obsolete entries of its `log.catalog` after a few segments.

    Usually it waits for some thirty segments, which are more than a run writes. The catalogs would
    then grow throughout the run, and nobody could tell that from a leak.
    """
    from partitions.broker.storage.tables import catalog  # It imports modules that may be compiled.

    catalog.SLACK_BYTES = 0


if __name__ == "__main__":
    kind, directory, seconds = sys.argv[1:4]
    del sys.argv[1:4]
    compiled.use()
    shrink_catalogs()
    if kind:
        leak.plant(kind, Path(directory), float(seconds))
    run_module("cli.main", run_name="__main__")
