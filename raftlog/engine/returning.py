"""Decides at each start whether a replica that was taken offline may return to service, and brings
it back if so.

In Raft a replica promises two things: not to vote twice in a term, and to keep the entries that it
has acknowledged. An offline replica takes no part, so it promises nothing new. If it comes back
with its vote and its whole log, the others cannot tell it from one whose machine was down, which
Raft allows for any length of time. So these are the rules:

1. **The vote** stays in the write-ahead log, also when segments are recycled, and the replica
   returns with it. A log that ends in a later term than the vote's does not belong to it.
2. **The whole log.** The write-ahead log's record that the replica is offline has its last index,
   and `raftlog.wal.kept_entries` saves its entries after the checkpoint. The replica's own files
   must reach the checkpoint, as at any start, and the saved entries go on from there. If the first
   of those are gone, the files must have one of the others, with its term: then they have all
   before it too (log matching). A replica with less could elect a leader that lacks a committed
   entry, so it stays offline.
3. **Earlier releases** saved neither these entries nor the last index. They recorded only the
   checkpoint, and the rest is in the files alone. Such a replica returns with all that its files
   have, if they reach the checkpoint, nothing at their end is torn or left over, and it did not go
   offline during a replay, which truncates them. This cannot reveal files that had lost whole
   entries at their end, by a power loss just before the start that took the replica offline.
4. **Some never return.** A log that differs from its leader's may do so in entries of the same
   index and term, which no election or append would notice. A replica that a forced recovery
   (`quorate cluster recover`) has left out still lists the former voters, and could elect a second
   leader with them. The recorded `OfflineCause` identifies these cases.
5. **The fault is gone.** A start reads little, so a replica with bit rot would return, lead, and go
   offline again. Unless its files were only inaccessible, all of them are read first.
6. **Durable first.** The checks run on an overlay of the file system, and write nothing. Then the
   entries are saved, the files completed and synced, and one group commit puts the replica in
   service, with a new checkpoint.
"""

from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from typing import Final, Protocol, runtime_checkable

from raftlog.disk.access import DENIED, NO_SPACE, describe
from raftlog.disk.overlay import OverlayFileSystem
from raftlog.errors import CorruptLog, Inaccessible, OfflineCause, OfflineReason, cause_of
from raftlog.seams import FileSystem
from raftlog.storage import Checkpoint, GroupLog
from raftlog.wal.kept_entries import WalTail
from raftlog.wal.wal import Recovered, RecoveredGroup, Wal

RETIRED: Final = "continued without it after a forced recovery"
HALF_RECOVERED: Final = OfflineReason(
    "its forced recovery was interrupted: repeat `quorate cluster recover`",
    OfflineCause.HALF_RECOVERED,
)
_PROBE: Final = "probe"


@runtime_checkable
class Reopener(Protocol):
    """A reopener opens the logs of offline groups, either in the data directory or in an overlay of
    it that absorbs all writes."""

    @property
    def fs(self) -> FileSystem:
        """Return the file system of the node's data directory itself, as opposed to an overlay that
        absorbs writes."""

    def path(self, group: int, known: RecoveredGroup) -> str:
        """Return the directory of the group's log. Raises CorruptLog if the log must not be
        opened."""

    def reopen(self, fs: FileSystem, group: int, known: RecoveredGroup, *, whole: bool) -> GroupLog:
        """Open an offline group's log on `fs`, truncated to its checkpoint. With `whole`, keep
        everything up to its last intact entry instead."""

    def verify(self, log: GroupLog, reason: str) -> None:
        """Read everything in `log` that opening it did not, and raise CorruptLog if any of it is
        damaged. `reason`, why the group went offline, may tell where to look first."""


def is_final(reason: str) -> bool:
    """Return whether a replica that went offline for `reason` can never return to service: its log
    differs from its leader's, or its group has continued without it after a restore from disk
    snapshots or a forced recovery."""
    return cause_of(reason) in (OfflineCause.DIVERGED, OfflineCause.RETIRED, OfflineCause.REWOUND)


def retired_by(who: str) -> OfflineReason:
    """Return the reason to record for a replica that must stay offline, because a forced recovery
    (`quorate cluster recover`) has restarted its group without it. The text begins with `who`,
    which names the group or node that has continued."""
    return OfflineReason(f"{who} {RETIRED}", OfflineCause.RETIRED)


def hold_back(
    recovered: Recovered, reopener: Reopener, known: Mapping[int, RecoveredGroup]
) -> dict[int, RecoveredGroup]:
    """Find the groups among `known` whose logs could not be completely rebuilt by replaying the
    write-ahead log, and return their recovered states marked as offline. Nothing is written.

    Their logs must not be opened, because that truncates them to their checkpoints, and a payload
    that cannot be read now may still be intact.
    """
    held = {}
    for group, each in known.items():
        if group in recovered.incomplete and not recovered.groups[group].offline:
            try:
                with _reading():
                    path, overlay = reopener.path(group, each), OverlayFileSystem(reopener.fs)
                    with closing(reopener.reopen(overlay, group, each, whole=False)) as log:
                        reason = recovered.loss(group, log.last().index)
                    if reason:
                        check_readable(reopener.fs, path)  # its error would name the cure
            except CorruptLog as error:
                reason = str(error)
            if reason:
                held[group] = each._replace(offline=reason)
    return held


@contextmanager
def _reading() -> Iterator[None]:
    """Turn an OSError from reading one group's files into CorruptLog or Inaccessible, so that it
    keeps only that group offline instead of aborting the start."""
    try:
        yield
    except OSError as error:
        raise (Inaccessible if error.errno in DENIED else CorruptLog)(describe(error)) from error


def bring_back(
    wal: Wal, reopener: Reopener, known: Mapping[int, RecoveredGroup]
) -> dict[int, RecoveredGroup]:
    """Try to return each offline group among `known` to service, and return their new states. The
    call blocks.

    A group that has returned is durably complete in its own files, and must not be replayed. The
    others have the reason that holds now. Raises DiskFailed, and OSError for a failed write.
    """
    after = {group: each for group, each in known.items() if each.offline}
    for group, each in after.items():
        if is_final(each.offline) or cause_of(each.offline) is OfflineCause.HALF_RECOVERED:
            continue
        try:
            checkpoint = _restore(wal, reopener, group, each)
        except CorruptLog as error:
            after[group] = each._replace(offline=str(error))
            if is_final(str(error)):
                wal.stage_offline(group, str(error), replace=True)
        except OSError as error:
            if error.errno not in (*DENIED, *NO_SPACE):
                raise
            after[group] = each._replace(offline=describe(error))
        else:
            wal.sync_now()  # so that the next records are not spread over two group commits
            wal.stage_return(group, checkpoint, each.hard_state)
            wal.sync_now()
            index = checkpoint.position.index
            after[group] = RecoveredGroup(
                each.hard_state, checkpoint, each.creation, 0, index, index, ""
            )
    return after


def _restore(wal: Wal, reopener: Reopener, group: int, known: RecoveredGroup) -> Checkpoint:
    fs, path = reopener.fs, reopener.path(group, known)
    tail = wal.preview_tail(group, known)
    # First prove, on an overlay, that the log can be completed. A replica that fails the proof
    # keeps its files untouched.
    with _reading():
        check_readable(fs, path)
        _prove(reopener, group, known, tail)
        check_access(fs, path)
    # Unlike the preview, `wal.tail` saves the entries. Only then are the real files opened, which
    # may truncate them.
    if wal.tail(group, known) != tail:
        raise _unproven("the replica's last entries have changed while they were read")
    whole = not tail.continues(known.trusted)
    with closing(reopener.reopen(fs, group, known, whole=whole)) as log:
        _complete(log, known, tail)
        checkpoint = log.checkpoint()
        log.sync_job()()
    _sync(fs, path)
    return checkpoint


def _prove(reopener: Reopener, group: int, known: RecoveredGroup, tail: WalTail) -> None:
    overlay, path = OverlayFileSystem(reopener.fs), reopener.path(group, known)
    whole = not tail.continues(known.trusted)
    with closing(reopener.reopen(overlay, group, known, whole=whole)) as log:
        if tail.last_index is None:
            _check_uncut(reopener.fs, overlay, path, known.offline)
        _complete(log, known, tail)
        _check_term(log, known)
        if whole or cause_of(known.offline) is not OfflineCause.OUT_OF_REACH:
            reopener.verify(log, known.offline)


def _check_term(log: GroupLog, known: RecoveredGroup) -> None:
    if log.last().term > known.hard_state.term:
        raise _unproven(f"the replica's log ends in term {log.last().term}, after that of its vote")


def _complete(log: GroupLog, known: RecoveredGroup, tail: WalTail) -> None:
    """Append to an offline replica's `log` the entries that it lacks from `tail`, which the
    write-ahead log has saved for it. Raises CorruptLog if the log may then still lack an entry that
    the replica has acknowledged."""
    end, start = log.last().index, log.snapshot().position.index
    met = [entry for entry in tail.entries if start <= entry.index <= end][-1:]
    is_matched = bool(met) and log.term(met[0].index) == met[0].term
    if tail.continues(known.trusted):
        if met and not is_matched:
            return  # a leader's snapshot has replaced them, as in `Recovered.replay`
    elif tail.last_index is not None or tail.entries:
        if not is_matched or tail.entries[-1].index < (tail.last_index or 0):
            raise _unproven(
                "the replica's files do not meet the last entries of the write-ahead log: "
                "entries between them are missing, or differ"
            )
    if end < known.trusted:
        raise _unproven(
            f"the replica's files end at entry {end}, before the checkpoint at {known.trusted}"
        )
    for index, reason in tail.lost.items():
        if index > end:
            raise CorruptLog(reason)
    if rest := [entry for entry in tail.entries if entry.index > end]:
        log.append(rest)


def _check_uncut(fs: FileSystem, opened: FileSystem, path: str, reason: str) -> None:
    """Raise CorruptLog if a replica that an earlier release took offline may have lost entries at
    the end of its files. Those releases did not record the log's last index.

    `fs` shows the files as they are. `opened` is an overlay of it in which the log has been opened,
    which truncates a torn end.
    """
    if cause_of(reason) is OfflineCause.CUT_BY_REPLAY:
        raise _unproven(
            "an earlier release may have cut the replica's files short when it took the replica "
            f"offline for this reason: {reason}"
        )
    for name in fs.listdir(path):
        if name[0].isdigit() and _size(opened, f"{path}/{name}") < _size(fs, f"{path}/{name}"):
            raise _unproven(
                f"{path}/{name} does not continue the replica's log to the end of the file"
            )


def _unproven(text: str) -> CorruptLog:
    return CorruptLog(f"{text}. It may lack entries that it has acknowledged, so it must not vote")


def _size(fs: FileSystem, path: str) -> int:
    if not fs.exists(path):
        return 0
    with closing(fs.open(path)) as file:
        return file.size()


def _files(fs: FileSystem, path: str) -> Iterator[str]:
    for name in fs.listdir(path):
        with suppress(IsADirectoryError):
            fs.open(f"{path}/{name}").close()
            yield f"{path}/{name}"


def check_readable(fs: FileSystem, path: str) -> None:
    """Raise OSError unless all files of a directory can be opened."""
    if fs.exists(path):
        list(_files(fs, path))


def check_access(fs: FileSystem, path: str) -> None:
    """Raise OSError unless all files of a directory can be opened, and one can be created."""
    check_readable(fs, path)
    if fs.exists(path):
        fs.open(f"{path}/{_PROBE}", create=True).close()
        fs.unlink(f"{path}/{_PROBE}")


def _sync(fs: FileSystem, path: str) -> None:
    """Sync every file in `path`, the directory and its parent, since an earlier process may have
    left any of them unsynced."""
    for name in _files(fs, path):
        with closing(fs.open(name)) as file:
            file.sync()
    fs.sync_directory(path)
    fs.sync_directory(path.rpartition("/")[0])
