"""Opens a data directory: it replays the write-ahead log, and starts all groups in it.

    wal, recovered = Wal.open(fs, "wal", ...)
    engine = Engine(me, reactor, wal, ...)
    open_groups(engine, recovered, StateMachines(fs, machines, initial_voters))

`Engine.close` shuts the directory down cleanly, once the loop has ended.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import Any, Protocol, runtime_checkable

from raftlog.disk.segment_log import SEGMENT_BYTES, SegmentLog
from raftlog.disk.segments import last_in_files
from raftlog.engine.engine import Engine
from raftlog.engine.returning import Reopener, bring_back, check_readable, hold_back
from raftlog.engine.state_machine import MachineReplica
from raftlog.errors import CorruptLog, Misconfigured
from raftlog.seams import FileSystem
from raftlog.storage import GroupLog
from raftlog.types import (
    NO_HARD_STATE,
    ZERO_POSITION,
    Configuration,
    Entry,
    LogPosition,
    SnapshotMeta,
)
from raftlog.wal.wal import Recovered, RecoveredGroup, Wal

Known = Mapping[int, RecoveredGroup]


class GroupKeeper(Protocol):
    """`open_groups` uses this interface to recover one kind of Raft group in a data directory, such
    as the partitions or the state machines. An implementation (a *keeper*) opens its groups' logs,
    replays their entries and starts them. Its methods are called in this order."""

    def keeps(self, group: int) -> bool:
        """Return whether this object is responsible for opening and starting `group`, an id that
        recovery has found in the write-ahead log."""

    def open(self, engine: Engine, known: Known) -> Mapping[int, GroupLog]:
        """Open the logs of the groups that this object is responsible for, each truncated to its
        checkpoint, and return them by group id. `known` has what recovery found about these groups
        in the write-ahead log.

        Leave out groups that are damaged or still offline, and report them to `Engine.add_offline`.
        Record any new group with `Wal.stage_create`.
        """

    def replay(self, group: int, entries: list[Entry]) -> None:
        """Append entries that the write-ahead log holds beyond the checkpoint of an opened log."""

    def start(self, engine: Engine, known: Known) -> None:
        """Start the groups that were opened. Their creation and recovered state are durable by
        now."""


@runtime_checkable
class ReferringKeeper(GroupKeeper, Protocol):
    """An object that opens Raft groups at startup (`GroupKeeper`) also implements this interface if
    the write-ahead log may hold mere pointers to payloads in those groups' log files, instead of
    copies. Crash recovery may then find that a payload is lost."""

    def lost(self, group: int, reason: str) -> None:
        """Take `group` offline, because durable entries of its opened log cannot be replayed."""


@runtime_checkable
class ReturningKeeper(GroupKeeper, Protocol):
    """An object that opens Raft groups at startup (`GroupKeeper`) also implements this interface if
    replicas that were taken offline may return to service, once their logs prove complete. See
    `raftlog.engine.returning`."""

    def reopener(self, known: Known) -> Reopener:
        """Return an object that opens the logs of the groups in `known` without changing them, so
        that crash recovery can check whether they are complete. This is called before `open`."""


def open_groups(engine: Engine, recovered: Recovered, *keepers: GroupKeeper) -> None:
    """Recover and start all groups of a data directory. Each of `keepers` opens and starts one kind
    of group, such as the state machines. The call blocks.

    `engine` must be new, and its `wal` opened together with `recovered`. Raises Misconfigured for a
    group that belongs to no keeper, and CorruptLog, DiskFailed and OSError.
    """
    refuse_strangers(recovered.groups, *keepers)
    owned = [
        (keeper, {g: known for g, known in recovered.groups.items() if keeper.keeps(g)})
        for keeper in keepers
    ]
    logs: dict[int, GroupLog] = {}
    owners: dict[int, GroupKeeper] = {}
    for keeper, known in owned:
        # Decide which groups are offline before any log is opened. Opening truncates a log to its
        # checkpoint, which is safe only if the replay can restore the rest.
        if isinstance(keeper, ReturningKeeper) and any(each.offline for each in known.values()):
            known.update(bring_back(engine.wal, keeper.reopener(known), known))
        if isinstance(keeper, ReturningKeeper) and not recovered.incomplete.isdisjoint(known):
            known.update(hold_back(recovered, keeper.reopener(known), known))
        opened = keeper.open(engine, known)
        logs.update(opened)
        owners.update(dict.fromkeys(opened, keeper))
    replayed = {group for group, each in recovered.groups.items() if not each.offline}
    ends = {group: log.last() for group, log in logs.items() if group in replayed}
    for group in _replay(recovered, ends, owners):
        if group not in engine.reachability.offline:
            engine.wal.stage_reset(group, logs[group].snapshot())
    engine.wal.sync_now()  # a group may send messages only when its creation is durable
    # Delete the saved entries of the groups that are not offline any more. This comes after the
    # sync, so that a crash cannot leave a group offline without them.
    engine.wal.kept.remove(engine.reachability.offline, others=True)
    engine.wal.kept.forget_listing()
    for keeper, known in owned:
        keeper.start(engine, known)


def refuse_strangers(known: Known, *keepers: GroupKeeper) -> None:
    """Raise Misconfigured if the write-ahead log has a group that none of `keepers`, the objects
    that open and start groups, is responsible for."""
    for group in sorted(known):
        if not any(keeper.keeps(group) for keeper in keepers):
            raise Misconfigured(
                f"the data directory holds group {group}, for which there is no state machine: "
                "add it under that id, or point the service to the right directory"
            )


def _replay(
    recovered: Recovered, ends: Mapping[int, LogPosition], owners: Mapping[int, GroupKeeper]
) -> list[int]:
    def lost(group: int, reason: str) -> None:
        keeper = owners[group]
        if not isinstance(keeper, ReferringKeeper):
            raise CorruptLog(reason)
        keeper.lost(group, reason)

    return recovered.replay(ends, lambda group, entries: owners[group].replay(group, entries), lost)


class MachineReopener:
    """Reopens the logs of state machines, to check whether their offline replicas may return. It
    implements `Reopener`."""

    def __init__(
        self,
        fs: FileSystem,
        directory: Callable[[int], str],
        initial_voters: Configuration,
        segment_bytes: int = SEGMENT_BYTES,
    ) -> None:
        self.fs = fs
        self._directory = directory
        self._initial_voters = initial_voters
        self._segment_bytes = segment_bytes

    def path(self, group: int, known: RecoveredGroup) -> str:
        """Return the directory of the group's log."""
        return self._directory(group)

    def reopen(self, fs: FileSystem, group: int, known: RecoveredGroup, *, whole: bool) -> GroupLog:
        """Open the group's log at its checkpoint, or with `whole` up to its last intact entry."""
        path, size = self._directory(group), self._segment_bytes
        if whole:
            known = known._replace(trusted=max(known.trusted, last_in_files(fs, path)))
            return SegmentLog.open(fs, path, known.checkpoint, known.trusted, segment_bytes=size)
        return open_log(fs, path, known, self._initial_voters, segment_bytes=size)

    def verify(self, log: GroupLog, reason: str) -> None:
        """Do nothing, because opening a state machine's log has already read its snapshot and all
        its entries."""


class StateMachines:
    """Opens and starts one Raft group for each state machine, with a directory for each log. It
    implements `GroupKeeper`."""

    def __init__(
        self,
        fs: FileSystem,
        machines: Mapping[int, MachineReplica[Any]],
        founders: Configuration,
        *,
        directory: Callable[[int], str] = "group-{}".format,
        segment_bytes: int = SEGMENT_BYTES,
    ) -> None:
        """`founders` are the initial voters of a new group.

        Every node must be given the same list, even a node that is not in it. `directory(group)` is
        the path of the group's log.
        """
        self._fs = fs
        self._machines = machines
        self._initial_voters = founders
        self._directory = directory
        self._segment_bytes = segment_bytes
        self._logs: dict[int, SegmentLog] = {}
        self._damaged: dict[int, CorruptLog] = {}

    def check(self, known: Known, last_round: int) -> None:
        """Raise an error if the data directory has a group without a state machine, or unreadable
        files, which would abort the start. Pass this to `Wal.open` if the directory has no groups
        other than these state machines."""
        refuse_strangers(known, self)
        for group in known:
            if not known[group].offline:
                check_readable(self._fs, self._directory(group))

    def open_logs(self, known: Known) -> None:
        """Open the existing logs of the state machines in advance, so that `open` need not do it.
        The call blocks on the disk, and may run on any thread."""
        for group in self._machines:
            if group in known and not known[group].offline:
                try:
                    self._logs[group] = self._open_log(group, known[group])
                except CorruptLog as error:
                    self._damaged[group] = error

    def load(self) -> Iterator[None]:
        """Restore each state machine from the snapshot of the log that `open_logs` has opened,
        so that `open` need not do it. The generator yields between steps, so that other work can
        run."""
        for group, log in list(self._logs.items()):
            try:
                yield from self._machines[group].adopt_in_steps(log)
            except CorruptLog as error:
                self._damaged[group] = error
                self._logs.pop(group).close()

    def close(self) -> None:
        """Close the state machines' logs that were opened in advance by `open_logs`. Call this only
        if their Raft groups were never started."""
        for log in self._logs.values():
            log.close()

    def keeps(self, group: int) -> bool:
        """Return whether there is a state machine for the group."""
        return group in self._machines

    def reopener(self, known: Known) -> Reopener:
        """Return the object that reopens the state machines' logs, to check whether offline
        replicas may return."""
        return MachineReopener(self._fs, self._directory, self._initial_voters, self._segment_bytes)

    def open(self, engine: Engine, known: Known) -> Mapping[int, GroupLog]:
        """Open or create the log of every state machine."""
        for group, machine in self._machines.items():
            try:
                log = self._open(engine.wal, group, known.get(group))
                machine.adopt(log)
                self._logs[group] = log
            except CorruptLog as error:
                machine.offline(str(error))
                engine.add_offline(group, str(error))
        return self._logs

    def _open(self, wal: Wal, group: int, known: RecoveredGroup | None) -> SegmentLog:
        if group in self._damaged:
            raise self._damaged[group]
        log = self._logs.get(group) or self._open_log(group, known)
        if known is None:
            wal.stage_create(group, b"")
        return log

    def _open_log(self, group: int, known: RecoveredGroup | None) -> SegmentLog:
        if known is not None and known.offline:
            raise CorruptLog(known.offline)
        path, size = self._directory(group), self._segment_bytes
        return open_log(self._fs, path, known, self._initial_voters, segment_bytes=size)

    def replay(self, group: int, entries: list[Entry]) -> None:
        """Append recovered entries to the group's log."""
        self._logs[group].append(entries)

    def start(self, engine: Engine, known: Known) -> None:
        """Start the replica of every state machine whose log is open."""
        for group in self._logs:
            hard_state = known[group].hard_state if group in known else NO_HARD_STATE
            self._machines[group].start(engine, group, hard_state)


def open_log(
    fs: FileSystem,
    path: str,
    known: RecoveredGroup | None,
    initial_voters: Configuration,
    *,
    segment_bytes: int = SEGMENT_BYTES,
) -> SegmentLog:
    """Open the log of a state machine at its checkpoint, so that the write-ahead log's later
    entries can be replayed into it. Without a checkpoint, create an empty log."""
    if known is not None and (known.checkpoint is not None or known.trusted):
        return SegmentLog.open(
            fs, path, known.checkpoint, known.trusted, segment_bytes=segment_bytes
        )
    initial = SnapshotMeta(ZERO_POSITION, initial_voters)
    log = SegmentLog.create(fs, path, initial, segment_bytes=segment_bytes)
    fs.sync_directory("")
    return log
