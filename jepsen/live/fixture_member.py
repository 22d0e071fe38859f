"""A process that runs one member of the fixture's store, and of a new store for each test.

    fixture_member DIRECTORY ADDRESS LISTEN CONTROL_PORT

Starting Python takes longer than most tests, so the process outlives its members. It takes one
command, a method of `Member`, on each connection to its control port, and answers DONE.
"""

import gc
import logging
import socket
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal, cast, get_args

from metadata import blocking
from metadata.store.host import opening
from metadata.store.host.member import LocalStore
from raftlog.disk.properties import FILE_NAME as PROPERTIES

Command = Literal["open", "close", "meet_others", "campaign", "refuse", "serve"]
DONE: Final = b"done"
CONTROL_HOST: Final = "127.0.0.1"
COMMAND_S: Final = 30.0
POLL_S: Final = 0.002
WAL_SEGMENT_BYTES: Final = 256 * 1024
"""Small, because each new member fills a segment with zeros."""
REFUSAL: Final = "the test has made the store unavailable"


class Member:
    """Opens and closes the member. It does not sync, since no test can cut the power."""

    def __init__(self, directory: Path, address: str, listen: str) -> None:
        self._directory, self._address, self._listen = directory, address, listen
        self._store: blocking.Store | None = None

    @property
    def _local(self) -> LocalStore:
        assert self._store is not None
        return cast(LocalStore, self._store.thread.store)

    def open(self) -> None:
        """Open the directory, if it has a member."""
        if self._store is None and (self._directory / PROPERTIES).exists():
            self._store = blocking.open(
                self._directory, self._address, listen=self._listen, sync=False, unsafe_open=True
            )

    def close(self) -> None:
        store, self._store = self._store, None
        if store is not None:
            store.close()

    def meet_others(self) -> None:
        """Wait until this member has heard from all others, before which it does not vote."""
        assert self._store is not None
        deadline = time.monotonic() + COMMAND_S / 2
        while time.monotonic() < deadline:
            if all(each.reachable for each in self._store.members()):
                return
            time.sleep(POLL_S)

    def campaign(self) -> None:
        """Start the first election without waiting for its timeout."""
        assert self._store is not None
        member = self._local.member

        def campaign() -> None:
            if member.replica._group is not None and member.replica.state.leader is None:
                member.replica._group.campaign(member.reactor.now_us())

        self._store.thread.soon(campaign)

    def refuse(self) -> None:
        self._local.member.refusal = REFUSAL

    def serve(self) -> None:
        self._local.member.refusal = ""


def send(port: int, command: Command) -> socket.socket:
    """Send a command to the process with this control port. `is_done` waits for its answer."""
    connection = socket.create_connection((CONTROL_HOST, port), COMMAND_S)
    try:
        connection.sendall(command.encode())
    except OSError:
        connection.close()
        raise
    return connection


def is_done(connection: socket.socket) -> bool:
    return connection.recv(len(DONE)) == DONE


def main() -> None:
    directory, address, listen, port = sys.argv[1:]
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(levelname)s %(message)s")
    opening.WAL_SEGMENT_BYTES = WAL_SEGMENT_BYTES  # type: ignore[attr-defined]
    gc.freeze()
    member = Member(Path(directory), address, listen)
    member.open()  # after a restart within a test
    with socket.create_server((CONTROL_HOST, int(port))) as server:
        while True:
            with server.accept()[0] as connection, suppress(ConnectionError, TimeoutError):
                connection.settimeout(COMMAND_S)
                command = connection.recv(100).decode(errors="replace")
                if command in get_args(Command):
                    getattr(member, command)()
                    connection.sendall(DONE)


if __name__ == "__main__":
    main()
