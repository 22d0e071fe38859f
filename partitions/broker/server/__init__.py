"""Serves the connections of Kafka clients: the protocol session, and the trio host with its
sockets.

`session` is sans-I/O: it receives bytes, calls the API handlers and returns bytes. So the same code
runs in simulations. It keeps responses in order, each in a `response_slot`. It keeps each
connection within `limits`, and all connections together within `request_budget`, which prefers
those with a good `upload_speed`.

`host` is the only part that imports trio. It owns sockets, buffers and tasks, with one reader per
connection.

Start reading at `session`.
"""

from typing import TYPE_CHECKING

from raftlog.lazy_exports import from_modules

if TYPE_CHECKING:
    from partitions.broker.server.limits import SessionLimits
    from partitions.broker.server.request_budget import RequestBudget
    from partitions.broker.server.session import KafkaSession, SessionStatistics

__all__ = ["KafkaSession", "RequestBudget", "SessionLimits", "SessionStatistics"]

if not TYPE_CHECKING:  # `quorate backup` only needs the object stores
    __getattr__ = from_modules(__name__, "limits request_budget session", frozenset(__all__))
