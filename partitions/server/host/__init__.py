"""The trio host of a broker: sockets, signals and the process around `partitions.broker.broker`.

There is no logic of Kafka or Raft here. `run_broker` runs a broker process from start to end;
`listener` serves Kafka clients; peers are served by `raftlog.host.mesh`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftlog.lazy_exports import from_modules

if TYPE_CHECKING:
    from partitions.server.host.process import run_broker

__all__ = ["run_broker"]

if not TYPE_CHECKING:  # some commands need one module, and not the whole broker
    __getattr__ = from_modules(__name__, "process", frozenset(__all__))
