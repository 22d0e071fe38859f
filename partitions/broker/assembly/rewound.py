"""Empties this broker's replica of the metadata log or of the key-value store, if the cluster was
restored to an earlier state than the replica has.

Such a replica has applied entries that its Raft group has given up (`raftlog.core.divergence`). The
whole broker is built on that state, so the process exits, and the replica is emptied at the next
start. It keeps its vote, and gets the log from its leader.

Until it has an entry of that leader, it must not campaign: the beginning of the log may name it as
the only voter. The file `<directory>.rejoins` holds a term, and only an entry of a later term ends
this restriction.
"""

from contextlib import closing

from metadata.cluster.quorum.groups import STATE_DIRECTORIES
from raftlog.disk.fs import replace_file
from raftlog.engine import Engine
from raftlog.engine.opening import Known
from raftlog.errors import CorruptLog, OfflineCause, cause_of
from raftlog.seams import FileSystem
from raftlog.types import MAX_TERM
from raftlog.wal.wal import Wal

START_AGAIN = "Start it again"
"""Error messages contain this advice when restarting the broker solves the problem. Simulation
tests look for the text, and then restart the broker as an operator would."""
RESTART = (
    "this broker's volume snapshot has a later state of the {name} than the snapshots from which "
    f"the restored cluster has continued. {START_AGAIN}: it then gets the {{name}} from the other "
    "brokers, and keeps its partitions"
)
_SUFFIX = ".rejoins"


def is_rewound(known: Known, group: int) -> bool:
    """Return whether this broker's replica of the Raft group is offline because it has applied
    entries that the cluster gave up when it was restored from disk snapshots."""
    return group in known and cause_of(known[group].offline) is OfflineCause.REWOUND


def empty_rewound(fs: FileSystem, wal: Wal, known: Known) -> bool:
    """Empty this broker's replicas of the metadata log and the key-value store, if they have
    applied entries that the cluster gave up when it was restored from disk snapshots.

    Return whether any was emptied; the write-ahead log then has to be opened again. This blocks on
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
    """Keep the replicas that `empty_rewound` has wiped (after a restore of the cluster) from voting
    or campaigning, until they have a log entry of the present leader.

    Call this when the Raft groups have been added, before they get any event. Raises CorruptLog if
    a `.rejoins` file, which records the wipe, is damaged.
    """
    for group, name in STATE_DIRECTORIES.items():
        if group in engine.groups and fs.exists(name + _SUFFIX):
            with closing(fs.open(name + _SUFFIX)) as file:
                text = bytes(file.pread(20, 0)).strip()
            if not text.isdigit() or int(text) > MAX_TERM:
                raise CorruptLog(f"{name}{_SUFFIX} is damaged: it has to contain a term")
            engine.groups[group].node.joined(int(text))
