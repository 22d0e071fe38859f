"""Advises on a member's directory that an interrupted write has damaged.

`raftlog.disk.interrupted_write` describes the damage. Whether the store can be saved is found out
by trying it in memory, since the directory may have other damage too.
"""

from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from random import Random

from metadata.input.text import hint
from metadata.store.stale_snapshots import parts_of_log
from metadata.store.state.machine import GROUP
from raftlog.core.membership import RaftMembership, voters_of
from raftlog.disk.fs import OsFileSystem
from raftlog.disk.interrupted_write import without_interrupted_write
from raftlog.disk.properties import read_properties
from raftlog.engine.opening import open_log
from raftlog.errors import CannotSave, CorruptLog, RaftError
from raftlog.host.threads import in_thread
from raftlog.seams import FileSystem
from raftlog.types import Configuration
from raftlog.wal import Wal

_CAUSE = (
    "an exception, such as Ctrl-C, has interrupted a write of this member's log in release 0.11.0 "
    "or earlier, so the member cannot start again"
)


async def refuse_interrupted_write(failure: Exception, directory: Path, is_syncobj: bool) -> None:
    """Raise CorruptLog with advice, if an interrupted write is why a member's start has failed."""
    if ExceptionGroup("start", [failure]).subgroup(CorruptLog) is None:
        return
    with suppress(OSError):  # Without a thread, the failure is reported as it is.
        advise = partial(advice_on_interrupted_write, directory, is_syncobj=is_syncobj)
        if advice := await in_thread(advise):
            raise CorruptLog(advice) from failure


def advice_on_interrupted_write(directory: Path, *, is_syncobj: bool = False) -> str | None:
    """Return the message for a directory whose only damage is an interrupted write, or else None.

    This blocks, and changes no file.
    """
    with suppress(RaftError, OSError):
        readable = without_interrupted_write(OsFileSystem(directory), "wal")
        if readable is None:
            return None
        if _read_whole_log(readable) > 1:
            return (
                f"{_CAUSE}. Replace it: remove it from the store, and add a member with an empty "
                "directory. Keep the old files until the other members serve all data without them"
            )
        if not is_syncobj:  # A restore drops replicated objects.
            save = hint("quorate meta snapshot save FILE --salvage --data-dir", directory)
            return (
                f"{_CAUSE}. Its acknowledged writes are still there: save them with {save}, and "
                "create a new store from that file with `quorate meta snapshot restore`"
            )
    return None


def _read_whole_log(overlay: FileSystem) -> int:
    """Recover and read the member's log as saving it would, and return the number of its voters."""
    initial_voters = Configuration(read_properties(overlay).founders)
    with ExitStack() as open_files:
        wal, recovered = Wal.open(overlay, "wal", random=Random(0))
        open_files.callback(wal.close, clean=False)
        known = recovered.groups.get(GROUP)
        if known is None or known.offline:
            raise CannotSave("this member has no data that it can use")
        log = open_log(overlay, f"group-{GROUP}", known, initial_voters)
        open_files.callback(log.close)
        recovered.replay({GROUP: log.last()}, lambda group, entries: log.append(entries))
        for _ in parts_of_log(log):
            pass
        membership = RaftMembership(log.snapshot().configuration, log.configurations())
        return len(voters_of(membership.active))
