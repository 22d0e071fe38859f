"""Keeps the engine's functions of earlier releases working, with a deprecation warning."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from raftlog.engine.engine import Engine
from raftlog.engine.opening import StateMachines, open_groups
from raftlog.engine.state_machine import MachineReplica
from raftlog.former_names import warn
from raftlog.seams import FileSystem
from raftlog.types import Configuration
from raftlog.wal.wal import Recovered


def open_machines(
    fs: FileSystem,
    engine: Engine,
    recovered: Recovered,
    founders: Configuration,
    machines: Mapping[int, MachineReplica[Any]],
) -> None:
    """Open and start the groups of `machines`. This is deprecated: call `open_groups` with
    `StateMachines`."""
    warn("open_machines", "open_groups(engine, recovered, StateMachines(fs, machines, founders))")
    open_groups(engine, recovered, StateMachines(fs, machines, founders))
