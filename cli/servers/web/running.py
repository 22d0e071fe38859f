"""Open the port of a command that serves HTTP, and run the command until a signal stops it."""

import os
import signal
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

import trio

from cli import parent_exit
from cli.servers.web.listener import WebListener
from metadata.input.certificates import read_pem
from partitions.clients.tools.errors import Failed, Invalid, PreconditionFailed
from raftlog.addresses import Address, is_loopback
from raftlog.boundary import Boundary
from raftlog.errors import Misconfigured
from raftlog.host.faults import plain_boundary
from raftlog.host.tls_context import Pem, TlsContext, TlsOptions

BACKLOG: Final = 1024


@dataclass(frozen=True, slots=True)
class Port:
    """A web server's listening socket, with its TLS context and accepted host names."""

    socket: socket.socket
    address: Address
    tls: TlsContext | None = None
    hosts: tuple[str, ...] = ()
    """The further host names of `--allow-host`."""
    boundary: Boundary = field(default_factory=plain_boundary)
    """Counts unexpected exceptions of requests and periodic tasks, and keeps them from ending the
    process."""

    @property
    def is_tls(self) -> bool:
        """Return whether the port serves HTTPS."""
        return self.tls is not None

    @property
    def url(self) -> str:
        """Return the server's base URL, without a trailing slash."""
        return f"{'https' if self.tls else 'http'}://{self.address}"


@contextmanager
def listening(listener: WebListener, *, has_authentication: bool) -> Iterator[Port]:
    """Open the listening port for the duration of the block. Raises Failed if that is impossible.

    An address that other machines can reach needs TLS and authentication, unless the unsafe options
    waive them.
    """
    tls = _tls(listener)
    if listener.descriptor is None:
        _check_protection(listener, has_authentication)
    with _listen(listener) as opened:
        host, port = opened.getsockname()[:2]
        host = listener.address.host if listener.descriptor is None else host
        if listener.descriptor is not None and not is_loopback(host):
            raise Invalid("--listen-fd is only for sockets on loopback")
        if listener.stop_with_stdin:
            parent_exit.stop_with_stdin()
        yield Port(opened, Address(host, port), tls, listener.hosts)


def _check_protection(listener: WebListener, has_authentication: bool) -> None:
    needs = []
    if listener.tls_cert is None and not listener.unsafe_no_tls:
        needs.append("TLS (--tls-cert, or else --unsafe-no-tls)")
    if not (has_authentication or listener.token_file or listener.unsafe_no_authentication):
        needs.append(
            "authentication (a cluster with security.protocol SASL_SSL, --token-file, or else "
            "--unsafe-no-authentication)"
        )
    if needs and not is_loopback(listener.address.host):
        text = f"other machines can reach {listener.address}, so it needs {' and '.join(needs)}"
        raise Invalid(text)


def _tls(listener: WebListener) -> TlsContext | None:
    if listener.tls_cert is None:
        if listener.tls_key is not None:
            raise Invalid("--tls-key needs --tls-cert")
        return None
    files = {"--tls-cert": listener.tls_cert, "--tls-key": listener.tls_key}
    own = tuple([Pem(name, os.fspath(file)) for name, file in files.items() if file])
    options = TlsOptions("", own, Pem(""), read_pem, password_name="to be without a password")
    try:
        return TlsContext(options, ssl.CERT_NONE, alpn=["http/1.1"])
    except Misconfigured as error:
        raise Invalid(str(error)) from error


def _listen(listener: WebListener) -> socket.socket:
    address = listener.address
    try:
        if listener.descriptor is not None:
            return socket.socket(fileno=listener.descriptor)
        family = socket.AF_INET6 if ":" in address.host else socket.AF_INET
        both = family == socket.AF_INET6 and socket.has_dualstack_ipv6()  # `::` accepts IPv4 too
        return socket.create_server(address, family=family, backlog=BACKLOG, dualstack_ipv6=both)
    except OSError as error:
        reason = (error.strerror or str(error)).partition(" (while")[0].lower()
        text = f"cannot listen on {address}: {reason}; give another --listen"
        raise PreconditionFailed(text) from error


def run(main: Callable[[], Awaitable[object]]) -> None:
    """Run `main` on trio until it returns, or until SIGINT or SIGTERM. A task's Failed is
    unwrapped."""

    async def until_signal() -> None:
        with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM) as signals:
            async with trio.open_nursery() as nursery:

                async def listen() -> None:
                    await anext(signals)
                    nursery.cancel_scope.cancel()

                nursery.start_soon(listen)
                await main()
                nursery.cancel_scope.cancel()

    try:
        trio.run(until_signal)
    except BaseExceptionGroup as group:
        first: BaseException = group
        while isinstance(first, BaseExceptionGroup):
            first = first.exceptions[0]
        if isinstance(first, Failed):
            raise first from None
        raise
