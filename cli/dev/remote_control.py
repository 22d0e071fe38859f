"""The web console uses this module to ask `quorate dev` to kill, pause or restart a broker.
`cli.dev.controls` defines the commands."""

import json
import socket
from contextlib import suppress
from typing import Final

import trio

from cli.dev.controls import DATAGRAM_BYTES_MAX, TELL

LIMIT_S: Final = 10.0


class RemoteControl:
    """Lets the console stop and start the brokers of its parent process, `quorate dev`."""

    def __init__(self, descriptor: int) -> None:
        self._socket = socket.socket(fileno=descriptor)
        self._socket.setblocking(False)
        self._turn = trio.Lock()

    async def states(self) -> dict[int, str]:
        """Return the state of each broker's process, or nothing if `quorate dev` does not
        respond."""
        return await self.send(TELL, 0)

    async def send(self, command: str, broker: int) -> dict[int, str]:
        """Send a command, and return the processes' states without waiting for its effect.

        The result is empty if `quorate dev` does not respond.
        """
        with trio.move_on_after(LIMIT_S), suppress(OSError):
            async with self._turn:
                with suppress(BlockingIOError):
                    while self._socket.recv(DATAGRAM_BYTES_MAX):
                        pass  # an answer for somebody who has given up
                self._socket.send(f"{command} {broker}".encode())
                await trio.lowlevel.wait_readable(self._socket)
                states = json.loads(self._socket.recv(DATAGRAM_BYTES_MAX))
                return {int(number): state for number, state in states.items()}
        return {}
