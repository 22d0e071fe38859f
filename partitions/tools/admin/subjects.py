"""Finds the topic whose schemas apply to a record. A delay topic, which forwards records when they
are due, uses the schemas of the topic in which its records end up."""

from __future__ import annotations

from contextlib import suppress

from metadata.settings.delays import DELAY_TARGET
from partitions.client import Client, ClientError, configs, delays
from partitions.client.client import ALL_ERRORS
from partitions.errors import ErrorCode


async def final_topic(client: Client, topic: str) -> str:
    """Return the topic in which records produced to `topic` end up. That is `topic` itself, unless
    it is a delay topic, which forwards due records to a target; a chain of targets is followed to
    its end."""
    passed = {topic}
    while (target := await _target_of(client, topic)) and target not in passed:
        passed.add(topic := target)
    return topic


async def _target_of(client: Client, topic: str) -> str:
    kind = configs.ConfigOwnerType.TOPIC
    try:
        found = await configs.describe(client, kind, [topic], [DELAY_TARGET], accept=ALL_ERRORS)
    except ClientError as error:
        if error.code != ErrorCode.UNSUPPORTED_VERSION:
            raise
        return ""  # A broker without settings has no delay topics.
    if entry := found.get(topic, {}).get(DELAY_TARGET):
        return entry.value or ""
    # A delay topic's leader also tells those who may not read its settings.
    with suppress(ClientError):
        return (await delays.describe(client, topic, 0)).target
    return ""
