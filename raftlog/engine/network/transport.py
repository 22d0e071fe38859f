"""Defines the interface through which the engine sends frames to its peers. It is implemented on
real sockets, and on the simulated network."""

from __future__ import annotations

from typing import Protocol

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
