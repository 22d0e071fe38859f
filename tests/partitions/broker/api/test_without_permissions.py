"""A client without permissions learns nothing: a broker with topics, groups and transactions
answers it like one that has none, whatever it asks."""

from collections.abc import Iterator
from itertools import chain
from typing import Any

import pytest

from partitions.broker.api import APIS, ServedApi
from partitions.broker.security import AclAuthorizer
from partitions.protocol import wire
from tests.kits.broker.bodies import schema_of
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.partitions.broker.api.oddities import oddities
from tests.partitions.broker.api.ordinary import broker, complete, request

BY_ID = {0: 13, 1: 13, 8: 10, 9: 10, 28: 6}
"""APIs that tell an unknown topic id from a forbidden one, from this version on, as Kafka does: ids
are random, and who knows one knows that there was such a topic."""


PUBLIC = {18}
"""ApiVersions tells everybody how often the metadata has changed, as in Kafka."""


def versions(api: ServedApi) -> Iterator[int]:
    """The versions, without those that tell ids apart."""
    yield from range(api.first, min(api.last + 1, BY_ID.get(api.key, 1000)))


def answer(services: FakeServices, frame: bytes) -> list[Any]:
    """What a new connection gets, and whether it is closed."""
    client = Client(services)
    client.feed(frame)
    complete(services)
    return [*map(bytes, client.session.take_output()), client.session.close_reason]


@pytest.mark.parametrize(
    "api", [api for api in APIS if api.key not in PUBLIC], ids=lambda api: api.key.name.lower()
)
def test_the_same_as_from_an_empty_broker(api: ServedApi) -> None:
    schema = schema_of(api.key)
    for version in versions(api):
        full, topic_id = broker()
        empty = FakeServices()
        for services in (full, empty):
            services.authorizer = AclAuthorizer(dict)
        body = request(api.key, version, topic_id)
        ordinary = ("nothing odd", None)
        odd = oddities(schema, schema.request, version, body)
        for field, value in chain([ordinary], odd):
            frame = b"".join(wire.encode_request(api.key, version, 1, None, body))
            told = [answer(services, frame) for services in (full, empty)]
            assert told[0] == told[1], (version, field, value)
