"""Defines the interface through which the engine sends frames to its peers. It is implemented on
real sockets, and on the simulated network."""

from collections.abc import Callable
from typing import Protocol, runtime_checkable

from raftlog.types import Buffer


class Transport(Protocol):
    """Sends ordered frames over two connections to a node, so that bulk data never delays control.

    A frame may be lost (no connection, queue full): Raft resends important messages. Frames that
    arrive keep their order within a connection.
    """

    def send(self, node: int, buffers: list[Buffer], *, bulk: bool) -> None:
        """Queue one or more whole frames for `node`. They are sent at the end of this iteration of
        the event loop."""

    def disconnect(self, node: int) -> None:
        """Close the connection to a silent node; `peer_disconnected` follows.

        Without that, TCP's back-off may delay retransmission after a network cut for as long as the
        cut lasted.
        """

    def answers(self, node: int) -> bool:
        """True if the node's kernel still acknowledges data. Then its process is silent because it
        is busy or stopped, not because the network is cut."""


@runtime_checkable
class QueueingTransport(Transport, Protocol):
    """A transport that reports its queues of bulk data, which the engine then keeps short."""

    def unsent_bytes(self, node: int) -> int:
        """Return the bytes that wait for the bulk connection to `node`; 0 if there is none."""

    def report_drained(self, callback: Callable[[int], None]) -> None:
        """From now on call `callback(node)` when all that waited for `node` has been sent."""
