"""The credit of a client, which ends floods of frames that cost work and bring no call forward.

Resets, pings, settings, window updates, errors and tiny pieces of requests take credit. Finished
calls give some, and so does each read of the socket: a client that sends a ping every few seconds
may do so forever. Floods come in reads of thousands of frames.
"""

from __future__ import annotations

from typing import Final

from metadata.etcd.grpc.frames import Http2ErrorCode, Http2ProtocolError

CREDIT_MAX: Final = 10_000
"""A client begins with this, and can cancel as many calls at once."""
CREDIT_PER_CALL: Final = 4
CREDIT_PER_READ: Final = 16


class Credit:
    """The credit of one connection."""

    __slots__ = ("left",)

    def __init__(self) -> None:
        self.left = CREDIT_MAX

    def begin_read(self) -> None:
        """Data was received."""
        self.left = min(self.left + CREDIT_PER_READ, CREDIT_MAX)

    def spend(self, amount: int = 1) -> None:
        """Take credit; raises Http2ProtocolError when there is none left."""
        self.left -= amount
        if self.left < 0:
            raise Http2ProtocolError(
                Http2ErrorCode.ENHANCE_YOUR_CALM, "too many frames without progress"
            )
