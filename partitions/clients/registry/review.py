"""Reports what this registry would skip or restrict in a topic written by another registry."""

from collections.abc import Iterator
from contextlib import nullcontext
from math import inf
from typing import Final, NamedTuple

from partitions.clients.kafka import Client, ClientError
from partitions.clients.registry import changes, checks, formats
from partitions.clients.registry.codes import Code, RegistryRefusal
from partitions.clients.registry.reader import RegistryReader
from partitions.clients.registry.registry import UNSUPPORTED_SETTINGS
from partitions.protocol.errors import ErrorCode
from partitions.protocol.schemas.state import RegistryState

SKIPPED_MAX: Final = 10_000
"""The report on another registry's `_schemas` topic lists at most this many records that this
registry would skip: the last ones in the log."""


class RegistryFinding(NamedTuple):
    """A record or subject of another registry that this one would skip or support only in part.

    Operators should know of it before they switch registries.
    """

    kind: str
    """The kind is `skipped` for an unusable record, `ignored` if the other registry ignored the
    record too, or `limited` for a subject or schema that only works in part."""
    offset: int | None
    subject: str | None
    reason: str


async def read(client: Client, topic: str, patience_s: float) -> RegistryState:
    """Return the schemas, subjects and settings that this registry would load from `topic`, without
    writing anything.

    Raises RegistryRefusal or ClientError.
    """
    (found,) = (await client.metadata([topic])).topics
    if found.error_code == ErrorCode.TOPIC_AUTHORIZATION_FAILED:
        raise ClientError.of(found.error_code, f"READ on the topic {topic} is not allowed")
    if found.error_code:
        raise ClientError.of(found.error_code, f"the topic {topic} cannot be read")
    if len(found.partitions) != 1:
        text = f"the topic {topic} has {len(found.partitions)} partitions, but must have one"
        raise RegistryRefusal(Code.STORE_ERROR, text)
    return await RegistryReader(client, topic, nullcontext(), inf, SKIPPED_MAX).current(patience_s)


def findings(state: RegistryState) -> Iterator[RegistryFinding]:
    """Yield every record, setting and schema that this registry would skip or support only in
    part, given the `state` loaded from another registry's topic. This parses all schemas, so it
    blocks."""
    for offset, subject, reason, is_void in state.reasons:
        yield RegistryFinding("ignored" if is_void else "skipped", offset, subject, reason)
    if unnamed := state.skipped - len(state.reasons):
        yield RegistryFinding(
            "skipped", None, None, f"{unnamed} earlier records are not named here"
        )
    yield from _of_settings(state)
    yield from _of_schemas(state)


def _of_settings(state: RegistryState) -> Iterator[RegistryFinding]:
    for subject, settings in state.configs.items():
        for name in filter(settings.get, UNSUPPORTED_SETTINGS):
            text = f"the setting {name} is not supported: no new versions until it is removed"
            yield RegistryFinding("limited", None, subject, text)
        if (level := settings.get("compatibilityLevel", "NONE")) not in formats.LEVELS:
            yield RegistryFinding(
                "limited", None, subject, f"the level {str(level)[:40]} is unknown"
            )
    for subject, mode in state.modes.items():
        if mode not in changes.MODES:
            yield RegistryFinding(
                "limited", None, subject, f"the mode {mode[:40]} counts as READONLY"
            )


def _of_schemas(state: RegistryState) -> Iterator[RegistryFinding]:
    for context in state.contexts.values():
        for schema in context.schemas.values():
            try:
                checks.parse_stored(state, schema)
            except RegistryRefusal as error:
                text = f"id {schema.id} can be fetched, but not parsed. {error}"
                yield RegistryFinding("limited", None, min(schema.uses)[0], text)
