"""A consumer with a fetch session."""

from typing import Any

from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.requests import fetch

NAMES, IDS = 12, 13
"""Versions whose sessions have topics by name, and by id."""


class Consumer:
    """A client with a session, which does not wait for records."""

    def __init__(self, services: FakeServices, connection_id: int = 1) -> None:
        self.client = Client(services, connection_id=connection_id)
        self.session = 0
        self.epoch = 0

    def poll(self, *parts: tuple[str, int, int], version: int = NAMES, **fields: Any) -> Any:
        request = fetch(
            *parts, session_id=self.session, session_epoch=self.epoch, max_wait=0, **fields
        )
        body = self.client.ask(1, version, request)
        self.session, self.epoch = body.session_id, self.epoch + 1
        return body
