"""Finds the topic whose schemas apply to a record. A delay topic, which forwards records when they
are due, uses the schemas of the topic in which its records end up."""

from contextlib import suppress

from metadata.cluster.acls import AclOperation
from metadata.cluster.settings.delays import DELAY_TARGET
from partitions.clients.kafka import Client, ClientError, authorized, configs, delays
from partitions.clients.kafka.client import ALL_ERRORS
from partitions.protocol.errors import ErrorCode


async def final_topic(client: Client, topic: str) -> str:
    """Return the topic in which records produced to `topic` end up. That is `topic` itself, unless
    it is a delay topic, which forwards due records to a target; a chain of targets is followed to
    its end."""
    return (await follow(client, topic))[0]


async def follow(client: Client, topic: str) -> tuple[str, bool]:
    """Return the result of `final_topic`, and whether to ask for that topic's settings.

    Brokers do not tell the permissions on a hidden target. Its settings are asked for if those of
    its delay topic may be read.
    """
    passed, permissions = {topic}, await authorized.on_topics(client, [topic])
    may_ask = False
    while True:
        if is_visible := permissions.allows(topic):
            may_ask = permissions.allows(topic, AclOperation.DESCRIBE_CONFIGS)
        if may_ask:
            target = await _configured_target(client, topic)
        else:
            target = await _target_from_leader(client, topic) if is_visible else ""
        if not target or target in passed:
            return topic, may_ask
        if len(passed) == 1:  # The targets may be hidden, so they are not asked for by name.
            permissions = await authorized.on_topics(client)
        passed.add(topic := target)


async def _target_from_leader(client: Client, topic: str) -> str:
    """Ask a delay topic's leader, which also tells those who may not read its settings."""
    with suppress(ClientError):
        return (await delays.describe(client, topic, 0)).target
    return ""


async def _configured_target(client: Client, topic: str) -> str:
    kind = configs.ConfigOwnerType.TOPIC
    try:
        found = await configs.describe(client, kind, [topic], [DELAY_TARGET], accept=ALL_ERRORS)
    except ClientError as error:
        if error.code != ErrorCode.UNSUPPORTED_VERSION:
            raise
        return ""  # A broker without settings has no delay topics.
    entry = found.get(topic, {}).get(DELAY_TARGET)
    return "" if entry is None else entry.value or ""
