"""The routes under /schemas look schemas up by id or GUID.

A user may read a schema if the user may read any subject that has it.
"""

from collections.abc import Callable, Sequence
from typing import Final
from uuid import UUID

from cli.servers.registry.calls import (
    Document,
    RegistryCall,
    RegistryRoutes,
    Verbatim,
    content,
    number,
)
from partitions.clients.registry import formats
from partitions.clients.registry.codes import Code, RegistryRefusal
from partitions.protocol.schemas import names
from partitions.protocol.schemas.state import RegistryState, StoredSchema, SubjectVersion

SCHEMAS_MAX: Final = 1000
"""One response has at most this many schemas, as in Confluent's registry."""
TEXT_MAX: Final = 64 * 1024 * 1024
"""The schemas in one response may have at most this many characters in total."""

routes = RegistryRoutes()


async def _find(
    call: RegistryCall,
    name: str,
    search: Callable[[RegistryState], Sequence[StoredSchema]],
    *,
    is_current: bool = False,
) -> StoredSchema:
    """Return the first schema that `search` finds and the user may read.

    Unless `is_current` is set, the registry's possibly stale in-memory state is searched first,
    which needs no broker. Before a schema is reported as missing, the schemas topic is always read
    to its end, since another registry instance may just have added the schema.
    """
    found = () if is_current else search(await call.recent())
    found = found or search(await call.current())
    if not found:
        raise RegistryRefusal(Code.SCHEMA_NOT_FOUND, f"Schema {name} not found")
    if call.user.authenticator is None:
        return found[0]
    likely = call.qualified(call.text("subject"))
    for schema in list(found):
        subjects = [subject for subject, _ in schema.uses]
        first = [likely] if likely in subjects else subjects[:1]
        if await call.readable(first) or await call.readable(subjects):
            return schema
    text = f"User is denied access to schema {name}: this needs Read or Write on the topic of"
    raise RegistryRefusal(Code.FORBIDDEN, f"{text} a subject that has it.")


async def _by_id(call: RegistryCall, text: str, *, is_current: bool = False) -> StoredSchema:
    wanted = number(text)
    if wanted is None:
        raise RegistryRefusal(Code.NOT_FOUND, f"'{text}' is not the id of a schema.")
    subject = call.qualified(call.text("subject"))

    def search(state: RegistryState) -> Sequence[StoredSchema]:
        found = state.by_id(wanted, subject)
        return () if found is None else [found]

    if subject and not is_current and not subject.startswith(":"):
        state = await call.recent()
        name = state.aliased(subject)
        if any(all(name != used for used, _ in each.uses) for each in search(state)):
            await call.best()  # the subject may just have got this id in another context
    return await _find(call, text, search, is_current=is_current)


def _guid(text: str) -> bytes:
    try:
        return UUID(text).bytes
    except ValueError:
        raise RegistryRefusal(Code.SCHEMA_NOT_FOUND, f"Schema {text} not found") from None


async def _content(call: RegistryCall, schema: StoredSchema) -> Document:
    document = content(schema.value, schema.guid)
    document["schema"] = await call.schema_text(schema)
    return document


async def _uses(call: RegistryCall, text: str) -> list[SubjectVersion]:
    schema = await _by_id(call, text, is_current=True)
    uses = call.registry.reader.state.uses(schema, deleted=call.flag("deleted"))
    readable = set(await call.readable(each.subject for each in uses))
    return [each for each in uses if each.subject in readable]


@routes.add("GET", "/schemas/ids/{}")
async def by_id(call: RegistryCall, text: str) -> Document:
    """Return the schema with an id. Every deserializer sends this request."""
    schema = await _by_id(call, text, is_current=call.flag("fetchMaxId"))
    state, document = call.registry.reader.state, await _content(call, schema)
    if call.flag("fetchMaxId"):
        document["maxId"] = state.context(schema.context).max_id
    if subject := call.qualified(call.text("subject")):
        name = names.split(state.aliased(subject))[1]
        uses = [use for use in schema.uses if names.split(use[0])[1] == name]
        for used, version in [max(uses)] if uses else schema.uses[:1]:
            if await call.readable([used]):
                document = {"subject": used, "version": version} | document
    return document


@routes.add("GET", "/schemas/ids/{}/schema")
async def text_by_id(call: RegistryCall, text: str) -> Verbatim:
    """Return only the text of the schema with an id."""
    return Verbatim(await call.schema_text(await _by_id(call, text)))


@routes.add("GET", "/schemas/ids/{}/subjects")
async def subjects_by_id(call: RegistryCall, text: str) -> list[str]:
    """List the subjects that use the schema with an id."""
    return call.page(dict.fromkeys(each.subject for each in await _uses(call, text)))


@routes.add("GET", "/schemas/ids/{}/versions")
async def versions_by_id(call: RegistryCall, text: str) -> list[Document]:
    """List the subjects and versions that use the schema with an id."""
    uses = await _uses(call, text)
    return call.page({"subject": each.subject, "version": each.number} for each in uses)


@routes.add("GET", "/schemas/guids/{}")
async def by_guid(call: RegistryCall, text: str) -> Document:
    """Return the schema with a GUID, for records that name their schema in a header."""
    guid = _guid(text)
    return await _content(call, await _find(call, text, lambda state: state.guids.get(guid, ())))


@routes.add("GET", "/schemas/guids/{}/ids")
async def ids_by_guid(call: RegistryCall, text: str) -> list[Document]:
    """List the ids of the schema with a GUID. Each context has its own id for the schema."""
    known = (await call.current()).guids.get(_guid(text), ())
    found = sorted(known, key=lambda each: (each.context, each.id))
    return [
        {"context": each.context, "id": each.id}
        for each in found
        if await call.readable(subject for subject, _ in each.uses)
    ]


@routes.add("GET", "/schemas/types")
async def types(call: RegistryCall) -> Sequence[str]:
    """List the supported schema types."""
    return formats.TYPES


@routes.add("GET", "/schemas")
async def search(call: RegistryCall) -> list[Document]:
    """List the schema versions of all subjects whose names begin with the query's `subjectPrefix`.

    With the query flag `aliases`, a subject is also listed if one of its aliases has that prefix.
    """
    state, prefix = await call.current(), call.prefix()
    aliases: dict[str, list[str]] = {}
    if call.flag("aliases"):
        named = sorted(each for each in state.configs if each and names.has_prefix(each, prefix))
        for alias in await call.readable(each for each in named if state.aliased(each) != each):
            aliases.setdefault(state.aliased(alias), []).append(alias)
    wanted = (each for each in state.subjects if names.has_prefix(each, prefix) or each in aliases)
    subjects = await call.readable(sorted(wanted))
    deleted, first = call.flag("deleted"), -1 if call.flag("latestOnly") else 0
    found = (each for name in subjects for each in state.versions(name, deleted=deleted)[first:])
    page = call.page(found, SCHEMAS_MAX)
    if sum(len(each.schema.value.schema) for each in page) > TEXT_MAX:
        text = f"These schemas have more than {TEXT_MAX} characters: ask for fewer, with limit."
        raise RegistryRefusal(Code.BAD_REQUEST, text)
    more = {subject: {"aliases": some} for subject, some in aliases.items()}
    return [await call.described(each) | more.get(each.subject, {}) for each in page]
