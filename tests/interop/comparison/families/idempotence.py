"""Producers with ids: sequence numbers, duplicates and epochs."""

from __future__ import annotations

from random import Random

from partitions.wire import ApiKey
from tests.interop.comparison.client import Client
from tests.interop.comparison.run import Family


def new_ids(random: Random, client: Client) -> None:
    client.topic()
    for _ in range(3):
        timeout = random.choice([-1, 0, 60_000])
        client.call(ApiKey.INIT_PRODUCER_ID, transactional_id=None, transaction_timeout=timeout)


FAMILY = Family("idempotence", [new_ids], [ApiKey.INIT_PRODUCER_ID], seeds=20)
