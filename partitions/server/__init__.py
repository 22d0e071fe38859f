"""Client connections: the protocol session, and the trio host with its sockets.

`session` is sans-I/O: it receives bytes, calls the API handlers and returns bytes. It keeps
responses in order, each connection within `limits`, and all connections together within
`request_budget`. `host` (the only part that knows trio) owns sockets, buffers and tasks, one reader
per connection. A session knows nothing of sockets, so the same code runs in simulation.

Start reading at `session`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from raftlog.lazy_exports import from_modules

if TYPE_CHECKING:
    from partitions.server.limits import SessionLimits
    from partitions.server.request_budget import RequestBudget
    from partitions.server.session import KafkaSession, SessionStatistics

__all__ = ["KafkaSession", "RequestBudget", "SessionLimits", "SessionStatistics"]

if not TYPE_CHECKING:  # `quorate backup` only needs the object stores
    __getattr__ = from_modules(__name__, "limits request_budget session", frozenset(__all__))
