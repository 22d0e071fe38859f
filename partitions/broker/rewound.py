"""Empties the metadata's or the store's replica if it was ahead of a restored cluster.

Such a replica has applied entries that its group has given up (`raftlog.core.divergence`). The
whole broker is built on that state, so it ends, and the replica is emptied at the next start. It
keeps its vote, and gets the log from its leader.

Until it has an entry of that leader, it must not campaign: the beginning of the log may name it as
the only voter. The file `<directory>.rejoins` has the last term that does not count.
"""

from __future__ import annotations

from contextlib import closing

from metadata.quorum.groups import STATE_DIRECTORIES
from raftlog.disk.fs import replace_file
from raftlog.engine import Engine
from raftlog.engine.opening import Known
from raftlog.errors import CorruptLog, OfflineCause, cause_of
from raftlog.seams import FileSystem
from raftlog.types import MAX_TERM
from raftlog.wal.wal import Wal

START_AGAIN = "Start it again"
"""Error messages give this advice when a restart is the cure. The simulations' operators look for
it, and restart the broker."""
RESTART = (
    "this broker's volume snapshot has a later state of the {name} than the snapshots from which "
    f"the restored cluster has continued. {START_AGAIN}: it then gets the {{name}} from the other "
    "brokers, and keeps its partitions"
)
_SUFFIX = ".rejoins"


def is_rewound(known: Known, group: int) -> bool:
    """Is this group offline because it was ahead of a restored cluster?"""
    return group in known and cause_of(known[group].offline) is OfflineCause.REWOUND


def empty_rewound(fs: FileSystem, wal: Wal, known: Known) -> bool:
    """Empty the replicas of the metadata and the key-value store that were ahead of a restored
    cluster.

    Return whether there was one; the write-ahead log then has to be opened again. This blocks on
    the disk. The write-ahead log changes last, so the next start repeats an interrupted call.
    """
    groups = [group for group in STATE_DIRECTORIES if is_rewound(known, group)]
    for group in groups:
        name = STATE_DIRECTORIES[group]
        replace_file(fs, name + _SUFFIX, b"%d\n" % (known[group].hard_state.term - 1))
        if fs.exists(name):
            fs.rmtree(name)
        fs.sync_directory("")
        wal.stage_restart(group, known[group].creation)
        wal.sync_now()
    return bool(groups)


def hold_back_emptied(fs: FileSystem, engine: Engine) -> None:
    """Keep emptied replicas from voting or campaigning until they have an entry of the present
    leader.

    Call this when the Raft groups have been added, before they get any event. Raises CorruptLog if
    a `.rejoins` file is damaged.
    """
    for group, name in STATE_DIRECTORIES.items():
        if group in engine.groups and fs.exists(name + _SUFFIX):
            with closing(fs.open(name + _SUFFIX)) as file:
                text = bytes(file.pread(20, 0)).strip()
            if not text.isdigit() or int(text) > MAX_TERM:
                raise CorruptLog(f"{name}{_SUFFIX} is damaged: it has to contain a term")
            engine.groups[group].node.joined(int(text))
