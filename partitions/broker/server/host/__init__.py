"""Runs a broker (`partitions.broker.assembly`) as a process on trio, with sockets and signals.

There is no logic of Kafka or Raft here. Peers are served by `raftlog.host.mesh`.

- `process` runs a broker from start to exit (`run_broker`), with `shutdown` and `systemd`.
- `listener` serves Kafka clients, with `connections`, `stalled_clients` and `tls`.
- `blocked_loop` disconnects the clients while a hanging volume blocks the event loop, and
  `slow_start` those of the admin port while many replicas are opened.
- `authentication_threads` and `key_sets` do the blocking parts of authentication.
- `admin` serves the HTTP port for metrics and health, and `store` runs the key-value store.
- `compaction` runs compactions in child processes.
- `descriptors` and `machine_limits` deal with the operating system's limits.
"""

from typing import TYPE_CHECKING

from raftlog.lazy_exports import from_modules

if TYPE_CHECKING:
    from partitions.broker.server.host.process import run_broker

__all__ = ["run_broker"]

if not TYPE_CHECKING:  # some commands need one module, and not the whole broker
    __getattr__ = from_modules(__name__, "process", frozenset(__all__))
