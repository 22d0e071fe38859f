"""Finds the brokers' HTTP admin ports, and reads their metrics."""

import os
import ssl
import time
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from partitions.clients.kafka import Client
from partitions.clients.kafka.dialing import dial, left_s
from partitions.clients.kafka.security.tls import encrypted
from partitions.clients.tools import admin_port
from partitions.clients.tools.admin import cluster_description
from partitions.clients.tools.admin.configs import BROKER, ConfigOwner, describe
from partitions.clients.tools.admin_port import BODY_BYTES_MAX, AdminPortResponse, address_of
from raftlog.addresses import Address
from raftlog.metrics.parsing import MetricSample, families

ANYWHERE = ("", "0.0.0.0", "::")
TOKEN_VARIABLE = "QUORATE_ADMIN_TOKEN"
"""Has the brokers' `admin.token`. A broker reads that setting from the same variable."""


class MetricsEndpoint(NamedTuple):
    """The address of a broker's admin port, with the settings in which it was found."""

    address: Address | None
    """Where the broker serves its metrics, or None if it has no `admin.listener`."""
    settings: Mapping[str, str]
    """All of the broker's settings."""


async def admin_ports(client: Client, brokers: Iterable[int]) -> dict[int, MetricsEndpoint]:
    """Look up the admin port of each broker in its settings. Raises Failed."""
    found, there = {}, await cluster_description.brokers(client)
    for broker in sorted(brokers):
        rows = await describe(client, ConfigOwner(BROKER, str(broker)))
        settings = {str(row["name"]): str(row["value"]) for row in rows}
        port = address_of(settings.get("admin.listener"))
        if port is not None and port.host in ANYWHERE:
            port = Address(there[broker].host, port.port)
        found[broker] = MetricsEndpoint(port, settings)
    return found


def samples(port: Address, limit_s: float, tls: ssl.SSLContext | None) -> list[MetricSample]:
    """Fetch and parse a broker's /metrics page within `limit_s` seconds. Raises OSError."""
    page = get(port, "/metrics", time.monotonic() + limit_s, tls).body
    return [sample for family in families(page) for sample in family.samples()]


def get(
    port: Address,
    path: str,
    deadline: float,
    tls: ssl.SSLContext | None,
    bytes_max: int = BODY_BYTES_MAX,
) -> AdminPortResponse:
    """Send an HTTP GET for `path` to a broker's admin port. If plain HTTP fails and `tls` is given,
    try HTTPS."""
    token = os.environ.get(TOKEN_VARIABLE, "").strip()
    try:
        if token:  # A port with TLS fails here, so its token is never sent unencrypted.
            with dial(port, left_s(deadline)) as plain:
                admin_port.get(plain, str(port), "/livez", deadline)
        with dial(port, left_s(deadline)) as plain:
            return admin_port.get(
                plain, str(port), path, deadline, token=token, bytes_max=bytes_max
            )
    except ConnectionError:
        if tls is None:
            raise
    with dial(port, left_s(deadline)) as plain, encrypted(plain, port.host, tls) as secure:
        return admin_port.get(secure, str(port), path, deadline, token=token, bytes_max=bytes_max)
