"""Limits floods of HTTP/2 frames that cost work but advance no call.

Each connection has a budget, its credit. Resets, pings, settings, window updates, errors and tiny
pieces of requests cost credit. Finished calls earn some, and so does each read of the socket: a
client that sends a ping every few seconds may do so forever. Floods come in reads of thousands of
frames, so they use up the credit, and the connection is closed.
"""

from typing import Final

from metadata.store.etcd.grpc.frames import Http2ErrorCode, Http2ProtocolError

CREDIT_MAX: Final = 10_000
"""A connection's initial credit, and so the number of calls that a client can cancel at once
without being disconnected."""
CREDIT_PER_CALL: Final = 4
CREDIT_PER_READ: Final = 16


class Credit:
    """One connection's remaining budget for frames that advance no call."""

    __slots__ = ("left",)

    def __init__(self) -> None:
        self.left = CREDIT_MAX

    def begin_read(self) -> None:
        """Refill the connection's budget for unproductive HTTP/2 frames a little, up to CREDIT_MAX.
        This is called once for each read from the socket."""
        self.left = min(self.left + CREDIT_PER_READ, CREDIT_MAX)

    def spend(self, amount: int = 1) -> None:
        """Charge `amount` to the connection's budget for unproductive HTTP/2 frames, such as pings
        and resets. Raises Http2ProtocolError, which closes the connection, if the budget is
        overdrawn."""
        self.left -= amount
        if self.left < 0:
            raise Http2ProtocolError(
                Http2ErrorCode.ENHANCE_YOUR_CALM, "too many frames without progress"
            )
