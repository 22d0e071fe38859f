"""Compacts logs in a process of its own, as a thread would take the interpreter's lock.

    python -m partitions.broker.storage.compaction.process DIRECTORY [--no-fsync]

This module sets the process up, and `serving` does its work.
"""

import os
import signal
import sys
from contextlib import suppress

from raftlog import system
from raftlog.launcher import compiled

NO_FSYNC = "--no-fsync"
LOWEST_PRIORITY = 19
"""The nice value, which also gives the lowest disk priority above the idle class. Idle would be too
low: the write-ahead log's syncs may have to wait for writes of this process."""


def main(arguments: list[str]) -> None:
    """Serve the broker's jobs at the lowest priority, with the compiled build if there is one."""
    os.nice(LOWEST_PRIORITY)
    system.die_first()
    for sent_to_all in (signal.SIGINT, signal.SIGTERM):  # by terminals, and by systemd
        signal.signal(sent_to_all, signal.SIG_IGN)
    # The broker has checked QUORATE_COMPILED. Compaction goes on if a source has changed since.
    with suppress(compiled.NotCompiled):
        compiled.use()
    # A process that has imported the source of a compiled module stays plain Python.
    from partitions.broker.storage.compaction.serving import serve

    serve(arguments[0], sync=NO_FSYNC not in arguments)


if __name__ == "__main__":
    main(sys.argv[1:])
