"""The trio host: the event loop, storage threads and sockets that an engine runs on.

Only this package (and the other `host` modules) imports trio. It is built for a cheap hot path: one
task per connection reads from a non-blocking socket and dispatches without spawning tasks; output
is written directly at the end of a pass, and a task waits only if the socket is full; one
long-lived thread does every sync of the WAL, and wakes the loop through a descriptor.

Start with `reactor.TrioReactor`, then `stream.Stream` (a framed, buffered socket) and `mesh.Mesh`
(two connections per pair of brokers, each begun by an `authentication`); `peer_listener` makes both
from a formatted directory. `tls_socket` encrypts any of these connections, below the stream,
with the certificates of `tls_context`.
`service.RaftHost` combines them for applications that embed raftlog and replicate a state machine
(docs/embed/raftlog.md).
"""

from __future__ import annotations

from raftlog.host.limited_log import Complaints
from raftlog.host.mesh import Mesh, PeerAddress
from raftlog.host.reactor import TrioReactor
from raftlog.host.service import RaftHost, Replicated, format_directory, format_quorum
from raftlog.host.stream import Stream

__all__ = [
    "Complaints",
    "Mesh",
    "PeerAddress",
    "RaftHost",
    "Replicated",
    "Stream",
    "TrioReactor",
    "format_directory",
    "format_quorum",
]
