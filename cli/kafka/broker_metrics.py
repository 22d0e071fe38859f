"""What brokers say on their admin ports."""

from __future__ import annotations

import ssl
import time
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from cli import admin_port
from cli.admin_port import BODY_BYTES_MAX, Response
from cli.debug_bundle.locations import address_of
from cli.kafka.configs import BROKER, Owner, describe, registered
from cli.kafka.dialing import dial, left_s
from cli.kafka.security.settings import current
from cli.kafka.security.tls import encrypted
from cli.shared_options import Address, Target
from raftlog.metrics.parsing import Sample, families

ANYWHERE = ("", "0.0.0.0", "::")


class AdminPort(NamedTuple):
    """Where a broker's metrics are."""

    address: Address | None
    """None: it has no admin.listener."""
    settings: Mapping[str, str]
    """All settings of the broker, by name."""


def admin_ports(brokers: Iterable[int], target: Target) -> dict[int, AdminPort]:
    """The admin port of each broker. Raises CommandFailed."""
    found, there = {}, registered(target)
    for broker in sorted(brokers):
        rows = describe(Owner(BROKER, str(broker)), target)
        settings = {str(row["name"]): str(row["value"]) for row in rows}
        port = address_of(settings.get("admin.listener"))
        if port is not None and port.host in ANYWHERE:
            port = Address(there[broker].host, port.port)
        found[broker] = AdminPort(port, settings)
    return found


def samples(port: Address, limit_s: float) -> list[Sample]:
    """The metrics of a broker. Raises OSError."""
    page = get(port, "/metrics", time.monotonic() + limit_s).body
    return [sample for family in families(page) for sample in family.samples()]


def get(port: Address, path: str, deadline: float, bytes_max: int = BODY_BYTES_MAX) -> Response:
    """As `admin_port.get`. With client settings for TLS, HTTPS is tried if the port has no HTTP."""

    def attempt(tls: ssl.SSLContext | None) -> Response:
        with dial(port, left_s(deadline)) as plain, encrypted(plain, port.host, tls) as connection:
            return admin_port.get(connection, str(port), path, deadline, bytes_max=bytes_max)

    try:
        return attempt(None)
    except ConnectionError:
        if current().tls is None:
            raise
    return attempt(current().tls)
