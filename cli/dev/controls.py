"""What the console may ask of `quorate dev`, over a pair of sockets that only these two have.

A datagram is a command and a broker's id, or `TELL`. The answer is the state of each broker's
process, as JSON.
"""

from __future__ import annotations

from typing import Final

KILL, PAUSE, RESUME, RESTART, START = COMMANDS = ("kill", "pause", "resume", "restart", "start")
TELL: Final = "tell"
RUNNING, PAUSED, STOPPED = "running", "paused", "stopped"
DATAGRAM_BYTES_MAX: Final = 2048
