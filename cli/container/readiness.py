"""Checks whether a container's broker is ready: the image's health check.

The check is a new process every few seconds, inside the broker's CPU limit, and imports are most of
its cost. So this module uses a blocking socket, and imports neither trio nor the broker.
"""

import json
import socket
import tempfile
import time
import zlib
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cli import variables
from cli.container.settings import Container
from metadata.cluster.settings.consistency import ADMIN
from partitions.broker.ops import http
from partitions.clients.tools import admin_port

if TYPE_CHECKING:
    import ssl

RESPONSE_S: Final = 30.0
"""A container must respond within this time, which includes the DNS lookup."""
APPLIED: Final = "applied"


def reasons_not_ready(here: Container) -> list[str]:
    """Return why the container is not ready for clients, or an empty list. Raises Failed and
    Misconfigured."""
    body = _get_readyz(here)
    is_json = body.startswith(b"{")
    reasons = json.loads(body)["reasons"] if is_json else ["the admin port does not respond"]
    return reasons + (unapplied(here) if here.declarations else [])


def _get_readyz(here: Container) -> bytes:
    """Return the body of /readyz, whatever its status, or no bytes if there is no response."""
    admin, tls = here.own_admin, _tls(here)
    deadline = time.monotonic() + RESPONSE_S
    with (
        suppress(OSError),
        socket.create_connection((admin.host, admin.port), RESPONSE_S) as plain,
        tls.wrap_socket(plain) if tls else plain as connection,
    ):
        response = admin_port.get(connection, admin.address, "/readyz", deadline, accept=http.JSON)
        if response.is_whole:
            return response.body
    return b""


def _tls(here: Container) -> ssl.SSLContext | None:
    if here.settings.security_protocols.get(ADMIN) != "SSL":
        return None  # This spares importing the broker's TLS.
    from partitions.broker.server.host.tls import admin_client_context

    return admin_client_context(here.settings)


def outcome_file(here: Container) -> Path:
    """Return the file that says whether QUORATE_APPLY's file is applied, or why not."""
    return Path(tempfile.gettempdir(), f"quorate-apply-{zlib.crc32(bytes(here.data)):08x}")


def unapplied(here: Container) -> list[str]:
    """Return why the topics and other resources that QUORATE_APPLY's file declares have not been
    created yet, or an empty list once they have."""
    try:
        text = outcome_file(here).read_text("utf-8")
    except OSError as error:
        text = str(error)
    return [] if text == APPLIED else [f"{variables.APPLY}: {text}"]
