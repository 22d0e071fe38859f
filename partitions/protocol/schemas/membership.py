"""Decides whether a schema is registered for a topic, for brokers that validate records.

This runs in brokers, so it only scans a schema's text and never parses it as a schema.
"""

import re
from typing import Final

import msgspec

from metadata.cluster.settings.schemas import RECORD_NAME, TOPIC_NAME
from partitions.protocol.schemas import names
from partitions.protocol.schemas.state import RegistryState, StoredSchema

_PACKAGE: Final = re.compile(r"(?:^|[;}])[ \t]*+package\s++([\w.]++)\s*+;", re.MULTILINE)


class _Head(msgspec.Struct):
    type: object = None
    name: str | None = None
    namespace: str | None = None
    title: str | None = None


def belongs(
    state: RegistryState, topic: str, field: str, strategy: str, wanted: int | bytes
) -> bool:
    """Return whether a schema is registered for a topic under the subject name `strategy`.

    `wanted` is the schema's id or GUID, and `field` is `key` or `value`. A soft-deleted version
    counts, since consumers can still decode with it. An id is looked up in the default context,
    unless the topic's subject is an alias for one in another context.
    """
    own = state.aliased(f"{topic}-{field}") if strategy == TOPIC_NAME else ""
    if isinstance(wanted, bytes):
        found = state.guids.get(wanted, [])
    else:
        schemas = state.context(names.context_of(own)).schemas
        found = [schemas[wanted]] if wanted in schemas else []
    if own:
        return any(subject == own for each in found for subject, _ in each.uses)
    prefix = "" if strategy == RECORD_NAME else f"{topic}-"
    return any(
        _has_name(
            each, {one.removeprefix(prefix) for one, _ in each.uses if one.startswith(prefix)}
        )
        for each in found
    )


def _has_name(schema: StoredSchema, candidates: set[str]) -> bool:
    """Return whether the schema defines one of the names in `candidates`: as its full Avro name, as
    its JSON Schema title, or as the name of one of its Protobuf messages."""
    text = schema.value.schema
    if schema.type != "PROTOBUF":
        return _name_of(text, is_avro=schema.type == "AVRO") in candidates
    package = f"{found[1]}." if (found := _PACKAGE.search(text)) else ""
    messages = set(re.findall(r"message\s++(\w++)", text))
    inner = (each.removeprefix(package) for each in candidates if each.startswith(package))
    return any(messages.issuperset(each.split(".")) for each in inner)


def _name_of(text: str, *, is_avro: bool) -> str | None:
    try:
        head = msgspec.json.decode(text, type=_Head | str)
    except msgspec.MsgspecError, RecursionError:
        return None
    if isinstance(head, str):
        return head
    if not is_avro:
        return head.title
    if head.name is None:
        return str(head.type)
    return f"{head.namespace}.{head.name}" if head.namespace and "." not in head.name else head.name
