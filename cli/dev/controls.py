"""Define the commands with which the web console kills, pauses and restarts the brokers of
`quorate dev`, over a private socket pair.

A datagram has a command and a broker's id, or the word `TELL`, which changes nothing. The response
is always the state of each broker's process, as JSON.
"""

from typing import Final

KILL, PAUSE, RESUME, RESTART, START = COMMANDS = ("kill", "pause", "resume", "restart", "start")
TELL: Final = "tell"
RUNNING, PAUSED, STOPPED = "running", "paused", "stopped"
DATAGRAM_BYTES_MAX: Final = 2048
