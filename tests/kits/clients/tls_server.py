"""A server with TLS, for clients to connect to."""

import socket
import ssl
from collections.abc import Callable
from typing import Any

import trustme

AUTHORITY = trustme.CA()


def tls(leaf: trustme.LeafCert, curve: str = "", **more: Any) -> Callable[[socket.socket], None]:
    """A server with this certificate."""
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    leaf.configure_cert(context)
    if curve:
        context.set_ecdh_curve(curve)
    for name, value in more.items():
        setattr(context, name, value)

    def serve(connection: socket.socket) -> None:
        try:
            with context.wrap_socket(connection, server_side=True) as secure:
                secure.recv(4096)
        except OSError:
            return  # the client tells why

    return serve
