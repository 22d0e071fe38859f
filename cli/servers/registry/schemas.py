"""The routes under /schemas: schemas by id and guid. A user may read those of readable subjects."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final
from uuid import UUID

from cli.servers.registry.calls import (
    Call,
    Document,
    Routes,
    Verbatim,
    content,
    number,
    unqualified,
)
from partitions.registry import formats
from partitions.registry.codes import Code, Refusal
from partitions.registry.state import Schema, State, Version

SCHEMAS_MAX: Final = 1000
"""In one response, as in Confluent's registry."""
TEXT_MAX: Final = 64 * 1024 * 1024
"""Of these together."""

routes = Routes()


async def _find(
    call: Call, name: str, search: Callable[[State], Sequence[Schema]], *, is_current: bool = False
) -> Schema:
    """What is known is answered without brokers. That it does not exist, only they can tell."""
    found = () if is_current else search(await call.recent())
    found = found or search(await call.current())
    if not found:
        raise Refusal(Code.SCHEMA_NOT_FOUND, f"Schema {name} not found")
    if call.user.login is None:
        return found[0]
    likely = unqualified(call.text("subject"))
    for schema in list(found):
        subjects = [subject for subject, _ in schema.uses]
        first = [likely] if likely in subjects else subjects[:1]
        if await call.readable(first) or await call.readable(subjects):
            return schema
    text = f"User is denied access to schema {name}: this needs Read or Write on the topic of"
    raise Refusal(Code.FORBIDDEN, f"{text} a subject that has it.")


async def _by_id(call: Call, text: str, *, is_current: bool = False) -> Schema:
    wanted = number(text)
    if wanted is None:
        raise Refusal(Code.NOT_FOUND, f"'{text}' is not the id of a schema.")
    unqualified(call.text("subject"))  # another context would have other ids

    def search(state: State) -> Sequence[Schema]:
        return [state.schemas[wanted]] if wanted in state.schemas else ()

    return await _find(call, text, search, is_current=is_current)


def _guid(text: str) -> bytes:
    try:
        return UUID(text).bytes
    except ValueError:
        raise Refusal(Code.SCHEMA_NOT_FOUND, f"Schema {text} not found") from None


async def _content(call: Call, schema: Schema) -> Document:
    document = content(schema.value, schema.guid)
    document["schema"] = await call.schema_text(schema)
    return document


async def _uses(call: Call, text: str) -> list[Version]:
    schema = await _by_id(call, text, is_current=True)
    uses = call.registry.reader.state.uses(schema.id, deleted=call.flag("deleted"))
    readable = set(await call.readable(each.subject for each in uses))
    return [each for each in uses if each.subject in readable]


@routes.add("GET", "/schemas/ids/{}")
async def by_id(call: Call, text: str) -> Document:
    """The request of every deserializer."""
    if call.flag("fetchMaxId"):
        schema = await _by_id(call, text, is_current=True)
        return await _content(call, schema) | {"maxId": call.registry.reader.state.max_id}
    return await _content(call, await _by_id(call, text))


@routes.add("GET", "/schemas/ids/{}/schema")
async def text_by_id(call: Call, text: str) -> Verbatim:
    """Only the schema's text."""
    return Verbatim(await call.schema_text(await _by_id(call, text)))


@routes.add("GET", "/schemas/ids/{}/subjects")
async def subjects_by_id(call: Call, text: str) -> list[str]:
    """The subjects that have it."""
    return call.page(dict.fromkeys(each.subject for each in await _uses(call, text)))


@routes.add("GET", "/schemas/ids/{}/versions")
async def versions_by_id(call: Call, text: str) -> list[Document]:
    """The versions that have it."""
    uses = await _uses(call, text)
    return call.page({"subject": each.subject, "version": each.number} for each in uses)


@routes.add("GET", "/schemas/guids/{}")
async def by_guid(call: Call, text: str) -> Document:
    """For records that have the guid in a header."""
    guid = _guid(text)
    return await _content(call, await _find(call, text, lambda state: state.guids.get(guid, ())))


@routes.add("GET", "/schemas/guids/{}/ids")
async def ids_by_guid(call: Call, text: str) -> list[Document]:
    """There are several only after an import."""
    found = list((await call.current()).guids.get(_guid(text), ()))
    return [
        {"context": ".", "id": each.id}
        for each in found
        if await call.readable(subject for subject, _ in each.uses)
    ]


@routes.add("GET", "/schemas/types")
async def types(call: Call) -> Sequence[str]:
    """The formats."""
    return formats.TYPES


@routes.add("GET", "/schemas")
async def search(call: Call) -> list[Document]:
    """The versions of all subjects with a prefix."""
    state, prefix = await call.current(), unqualified(call.text("subjectPrefix"))
    subjects = await call.readable(sorted(s for s in state.subjects if s.startswith(prefix)))
    deleted, first = call.flag("deleted"), -1 if call.flag("latestOnly") else 0
    found = (each for name in subjects for each in state.versions(name, deleted=deleted)[first:])
    page = call.page(found, SCHEMAS_MAX)
    if sum(len(each.schema.value.schema) for each in page) > TEXT_MAX:
        text = f"These schemas have more than {TEXT_MAX} characters: ask for fewer, with limit."
        raise Refusal(Code.BAD_REQUEST, text)
    return [await call.described(each) for each in page]
