"""Serves the client ports of the broker's embedded key-value store: its own protocol and etcd's
API."""

import socket
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING

import trio

from metadata.cluster.settings import BrokerSettings
from partitions.broker.assembly.store import BrokerStore
from partitions.broker.server.host.tls import BrokerTls
from raftlog.addresses import is_loopback, join
from raftlog.host import Complaints, Mesh
from raftlog.host.heap import Heap
from raftlog.host.tls_context import TlsContext

if TYPE_CHECKING:
    from metadata.store.host.certificate_rule import CertificateRule
    from metadata.store.member import StoreMember


async def once_open(copy: BrokerStore, serve: Callable[[], Awaitable[None]]) -> None:
    """Wait until the broker's replica of the embedded key-value store is open, and then run `serve`
    to accept the store's clients.

    Before that, the broker would answer reads that permit stale data as if the store were empty.
    """
    opened = trio.Event()
    copy.on_open = opened.set
    if copy.member is not None and not copy.is_open:
        await opened.wait()
    await serve()


async def serve_store(
    store: StoreMember | None,
    *,
    own: socket.socket | None,
    etcd: socket.socket | None,
    cluster_id: str,
    settings: BrokerSettings,
    mesh: Mesh,
    complaints: Complaints,
    tls: BrokerTls,
    connections_max: int,
) -> None:
    """Serve the clients of the embedded key-value store until cancelled: its own protocol on the
    socket `own`, and etcd's API on `etcd`. If `store` is None, just close those sockets.

    `connections_max` applies to each of the two.
    """
    if store is None:
        for sock in filter(None, (own, etcd)):
            sock.close()
        return
    store.machine.on_allocated = Heap().tidy
    async with trio.open_nursery() as nursery:
        if own is not None:
            from metadata.store.host.client_connections import serve_guests
            from metadata.store.host.guest_service import (
                guests_of,  # most brokers need none of this
            )
            from metadata.store.host.protection import Protection

            secret = settings.optional_text("store.secret") or ""
            protection = Protection.of_broker(secret, tls.store)
            protection.secret_optional = settings.switch("unsafe.store.secret.optional")
            if protection.has_only_tls:
                protection.certificate_rule = _certificate_rule(store, own, tls.store, settings)
            guests = guests_of(store, cluster_id, mesh.run_pass, complaints, protection)
            nursery.start_soon(serve_guests, own, guests, connections_max)
        if etcd is not None:
            from metadata.store.host.etcd import serve_etcd, url_of

            assert settings.store_etcd_listener is not None
            url = settings.optional_text("store.etcd.advertised.url") or url_of(
                etcd, store, settings.store_etcd_listener.host, tls.etcd
            )
            nursery.start_soon(
                partial(
                    serve_etcd,
                    etcd,
                    store,
                    cluster_id=cluster_id,
                    url=url,
                    run_pass=mesh.run_pass,
                    complaints=complaints,
                    tls=tls.etcd,
                    connections_max=connections_max,
                    rule=_certificate_rule(store, etcd, tls.etcd, settings),
                )
            )


def _certificate_rule(
    store: StoreMember, listener: socket.socket, tls: TlsContext | None, settings: BrokerSettings
) -> CertificateRule | None:
    """Return the rule for a port without a secret, or None if the port needs none."""
    from metadata.store.host.certificate_rule import BROKER_ADVICE, CertificateRule

    host, port, *_ = listener.getsockname()
    if tls is None or is_loopback(host) or settings.switch("unsafe.open.store"):
        return None
    return CertificateRule(tls, store.machine.auth, join(host, port), BROKER_ADVICE)
