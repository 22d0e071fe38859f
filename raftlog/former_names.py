"""Names and parameters of earlier releases. They still work, and warn with what replaces them."""

from __future__ import annotations

import inspect
import warnings
from collections.abc import Callable, Mapping
from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from raftlog.disk.known_peers import KnownPeers
    from raftlog.disk.segment_log import SegmentLog
    from raftlog.engine import Engine, Group, MachineReplica, StateMachine
    from raftlog.host.mesh import Mesh
    from raftlog.host.stream import RunPass
    from raftlog.seams import FileSystem
    from raftlog.storage import Checkpoint
    from raftlog.types import Configuration, SnapshotMeta
    from raftlog.wal import Recovered, Wal

OF_ENGINE = {"open_machines": __name__}
OF_DISK = dict.fromkeys(
    ("Recovered", "RecoveredGroup", "RetirablePart", "Wal", "WalStatistics"), "raftlog.wal"
)
"""Names that a package has had, with the modules that have them now."""


def warn(old: str, new: str, depth: int = 1) -> None:
    """`depth` is the number of functions between the program and this one."""
    warnings.warn(f"{old} is deprecated: use {new}", DeprecationWarning, stacklevel=depth + 2)


def with_former(
    package: str, homes: Mapping[str, str], find: Callable[[str], object] | None = None
) -> Callable[[str], object]:
    """Make a package's `__getattr__`, which asks `find` for names that are not in `homes`."""

    def get(name: str) -> object:
        if name in homes:
            if not homes[name].endswith(".former_names"):  # These warn when they are called.
                warn(f"{package}.{name}", f"{homes[name]}.{name}")
            return getattr(import_module(homes[name]), name)
        if find is None:
            raise AttributeError(f"module {package!r} has no attribute {name!r}")
        return find(name)

    return get


def open_machines(
    fs: FileSystem,
    engine: Engine,
    recovered: Recovered,
    founders: Configuration,
    machines: Mapping[int, MachineReplica[Any]],
) -> None:
    """Open and start the groups of `machines`: `open_groups` with `StateMachines`."""
    from raftlog.engine import StateMachines, open_groups

    warn("open_machines", "open_groups(engine, recovered, StateMachines(fs, machines, founders))")
    open_groups(engine, recovered, StateMachines(fs, machines, founders))


def takes_position(machine: StateMachine[Any]) -> bool:
    """False for a state machine with `apply(command)`."""
    try:
        inspect.signature(machine.apply).bind(b"", None)
    except TypeError:
        warn(f"{type(machine).__name__}.apply(command)", "apply(command, position)", 2)
        return False
    except ValueError:  # written in C
        pass
    return True


def ignore_clock(what: str, now_us: object) -> None:
    """For the parameter `now_us`: lease reads use the engine's clock."""
    if now_us:
        warn(f"now_us of {what}", "the same call without it", 2)


def due_us(group: Group) -> int:
    """When the group's timer is due; 0 if it has none."""
    warn("Group.due_us", "Group.node.deadline")
    return group.node.deadline or 0


def in_service(self: MachineReplica[Any]) -> Group:
    """The same as `group`."""
    warn("MachineReplica.in_service()", "MachineReplica.group")
    return self.group


def set_on_leadership(replica: MachineReplica[Any], callback: Callable[[], None]) -> None:
    """Call back whenever `state` has changed."""
    warn("MachineReplica.on_leadership", "MachineReplica.watch_leadership")
    replica.watch_leadership(lambda state: callback())


def compact(log: SegmentLog, meta: SnapshotMeta, data: bytes) -> None:
    """Write a snapshot and drop the log up to it, durably. Blocks."""
    warn("SegmentLog.compact(meta, data)", "snapshot_job, compact(meta) and release_job", 2)
    log.snapshot_job(meta, [data])()
    log.compact(meta)
    log._fs.sync_directory(log._path)
    log.release_job()()


def checkpoint_of(self: Wal, group: int) -> Checkpoint | None:
    """The newest checkpoint that was staged or recovered, durable or not."""
    warn("Wal.checkpoint_of", "RecoveredGroup.checkpoint and Wal.trusted_index")
    return self._open[group].checkpoint


def stamp(self: Wal) -> int:
    """The number of truncations and resets so far, for `as_of` of `stage_checkpoint`."""
    warn("Wal.stamp", "Group.truncations")
    return self._cuts_staged


def scanned_groups(given: Any, books: Any) -> Any:
    """`scanned_groups` of a Recovered, under either name."""
    if books is not None:
        warn("books of Recovered", "scanned_groups", 2)
    return books if given is None else given


def skew_before_latency(wall_skew_ms: Any, latency: Any) -> tuple[int, Any]:
    """The last two of seven positional arguments of a VirtualProcess."""
    warn("wall_skew_ms of VirtualProcess before latency", "wall_skew_ms=...", 2)
    return wall_skew_ms, latency


def mesh_arguments(
    known_peers: KnownPeers | None,
    run_pass: RunPass | None,
    acquaintances: KnownPeers | None,
    finish_pass: Callable[[], None] | None,
) -> tuple[KnownPeers, RunPass]:
    """`known_peers` and `run_pass` of a Mesh, under either name."""
    if acquaintances is not None:
        warn("acquaintances of Mesh", "known_peers", 2)
        known_peers = acquaintances
    if finish_pass is not None:
        warn("finish_pass of Mesh", "run_pass", 2)

        def handle_and_finish(handle: Any, view: memoryview) -> Any:
            result = handle(view)
            finish_pass()
            return result

        run_pass = handle_and_finish
    if known_peers is None or run_pass is None:
        raise TypeError("a Mesh needs known_peers and run_pass")
    return known_peers, run_pass


def disagreement(self: Mesh) -> str | None:
    """A sentence if a voter was formatted for another quorum than this node."""
    warn("Mesh.disagreement()", "Mesh.founders_of")
    for node, founders in sorted(self.founders_of.items()):
        if founders and set(founders) != set(self._me.voters):
            return f"this directory was formatted with other voters than the one of node {node}"
    return None


async def inquire(self: Mesh) -> None:
    """Ask the voters that are not connected who they are."""
    warn("Mesh.inquire()", "Mesh.run, which dials all voters")
    for node in sorted(self._voters - {self._me.replica.node, *self.connected()}):
        address = self._dialling.get(node)
        if address and (sock := await self._connector.connect(*address)):
            if met := await self._exchange_hellos(sock, node, self._me.lane, address.host):
                met.sock.close()
