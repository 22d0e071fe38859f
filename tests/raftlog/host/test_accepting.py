"""A process without free descriptors goes on accepting when it has some again."""

import errno
import socket
from typing import Any

import trio
from structlog.testing import capture_logs

from raftlog.host import Complaints, TrioReactor
from raftlog.host.accepting import PAUSE_S, accept


class Exhausted:
    """A listener whose first attempts fail."""

    def __init__(self, listener: socket.socket, *errors: int) -> None:
        self._listener = listener
        self._errors = list(errors)

    def fileno(self) -> int:
        return self._listener.fileno()

    def accept(self) -> tuple[socket.socket, Any]:
        if self._errors:
            raise OSError(self._errors.pop(0), "failed")
        return self._listener.accept()


async def test_errors_end_no_listener_and_a_lack_of_resources_is_logged(
    autojump_clock: object,
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        client = socket.create_connection(listener.getsockname())
        failing: Any = Exhausted(listener, errno.ECONNABORTED, errno.EMFILE)
        with client, capture_logs() as logs:
            sock, peer = await accept(failing, Complaints(TrioReactor()))
            sock.close()
            assert peer == "{}:{}".format(*client.getsockname())
    assert [line["event"] for line in logs] == ["cannot accept connections"]
    assert trio.current_time() >= PAUSE_S


async def test_an_ipv4_client_has_the_same_address_on_an_ipv6_listener() -> None:
    """Quotas and ACLs name it so."""
    with socket.create_server(("::", 0), family=socket.AF_INET6, dualstack_ipv6=True) as listener:
        listener.setblocking(False)
        with socket.create_connection(("127.0.0.1", listener.getsockname()[1])):
            sock, peer = await accept(listener, Complaints(TrioReactor()))
            sock.close()
    assert peer.startswith("127.0.0.1:")
