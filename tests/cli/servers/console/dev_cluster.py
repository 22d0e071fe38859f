"""Clients of the cluster behind a console in a browser."""

from contextlib import closing

import pytest

from partitions.clients.kafka import Address, Client, RetryPolicy
from partitions.clients.kafka.security import Security
from partitions.clients.kafka.sockets import Sockets
from partitions.clients.tools.client_settings.client_files import read_client_file
from partitions.clients.tools.client_settings.security import parse
from tests.cli.servers.console.subjects import MARKUP
from tests.kits.browser import PATIENCE_S

OPEN = "dialog[open]"


def client_of(dev, user: str = "") -> closing[Client]:
    security = parse(settings_of(dev, user), PATIENCE_S) if user else Security()
    addresses = [broker.kafka for broker in dev.cluster.brokers.values()]
    return closing(Client(Sockets("test", security), addresses, retry=RetryPolicy(PATIENCE_S)))


def settings_of(dev, user: str) -> dict[str, str]:
    return read_client_file(dev.ready["client_configs"][user]).settings


@pytest.fixture
def client(dev):
    """Its client id is markup."""
    addresses = [each.rpartition(":") for each in dev.ready["bootstrap"].split(",")]
    bootstrap = [Address(host, int(port)) for host, _, port in addresses]
    with closing(Client(Sockets(MARKUP), bootstrap, timeout_s=120)) as own:
        yield own
