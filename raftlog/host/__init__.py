"""Runs a Raft engine on trio: the event loop, the storage threads and the sockets.

Within raftlog only this package imports trio. It is built for a cheap hot path. Input is read from
non-blocking sockets and dispatched without spawning tasks. Output is written directly at the end of
a *pass* (one iteration of the loop that has work), and a task waits only if the socket is full. One
long-lived thread syncs the write-ahead log, and wakes the loop through a descriptor.

Start with `reactor.TrioReactor`, then read `stream.Stream` and `mesh.Mesh`. `service.RaftHost`
combines them for applications that embed raftlog and replicate a state machine
(docs/embed/raftlog.md).

- The loop: `reactor` has timers and storage threads, `poller` and `direct_wait` serve readable
  sockets, `loop_watch` measures pauses, and `faults` restarts tasks that fail.
- Connections: `stream` is a framed, buffered socket. `accepting` and `connecting` open sockets, and
  `limited_log` limits the log lines about them.
- Peers: `mesh` keeps two connections to each, which begin with an `authentication`. `peer_listener`
  makes the listening socket and the mesh from a formatted directory.
- TLS: `tls_socket` encrypts any connection below its stream, with a `tls_session` and the
  certificates of `tls_context`. `server_names` notes the host names that clients ask for.
- The process: `threads` and `parallel` run blocking calls, `forks` keeps descriptors out of child
  processes, and `heap` returns free memory to the system.
"""

from typing import TYPE_CHECKING

from raftlog.lazy_exports import from_modules

if TYPE_CHECKING:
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

if not TYPE_CHECKING:
    __getattr__ = from_modules(
        __name__, "limited_log reactor stream mesh service", frozenset(__all__)
    )
