"""A data directory: its file system, its identity, and the files of a generic GroupLog.

`segment_log` is the GroupLog. `properties` identifies the directory, `known_peers` remembers the
directories of its peers, `stale_directory` marks one that went back in time, `bootstrap` gives a
group an initial state. `fs` is the operating system's file system. The write-ahead log is
`raftlog.wal`, whose rules hold here too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftlog import former_names
from raftlog.lazy_exports import from_modules

if TYPE_CHECKING:
    from raftlog.disk.fs import OsFileSystem
    from raftlog.disk.properties import (
        DirectoryLock,
        Properties,
        Voter,
        read_properties,
        replace_properties,
        verify_properties,
        write_properties,
    )
    from raftlog.disk.segment_log import SegmentLog

__all__ = [
    "DirectoryLock",
    "OsFileSystem",
    "Properties",
    "SegmentLog",
    "Voter",
    "read_properties",
    "replace_properties",
    "verify_properties",
    "write_properties",
]

if not TYPE_CHECKING:
    _find = from_modules(__name__, "fs properties segment_log", frozenset(__all__))
    __getattr__ = former_names.with_former(__name__, former_names.OF_DISK, _find)
    __all__ += [*former_names.OF_DISK]  # noqa: PLE0604
