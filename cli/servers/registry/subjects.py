"""The routes under /subjects and /compatibility list, register, check and delete versions."""

from contextlib import suppress
from typing import Annotated, Any

from msgspec import Meta, Struct

from cli.servers.registry.calls import (
    Document,
    RegistryCall,
    RegistryRoutes,
    Verbatim,
    content,
    unsupported,
    version_number,
)
from cli.servers.registry.permissions import RequiredOperations
from partitions.clients.registry import changes, formats
from partitions.clients.registry.checks import SchemaDraft, too_many_references
from partitions.clients.registry.codes import Code, RegistryRefusal
from partitions.clients.registry.formats.limits import REFERENCES_MAX
from partitions.protocol.schemas import names
from partitions.protocol.schemas.records import NUMBER_MAX, Metadata, SchemaReference
from partitions.protocol.schemas.state import SubjectVersion

routes = RegistryRoutes()

_Number = Annotated[int, Meta(ge=-1, le=NUMBER_MAX)]


class _Body(Struct, rename="camel"):
    schema: str | None = None
    schema_type: str | None = None
    references: list[SchemaReference] | None = None
    metadata: Metadata | None = None
    id: _Number | None = None
    version: _Number | None = None
    rule_set: dict[str, Any] | None = None
    schema_tags_to_add: list[Any] | None = None
    schema_tags_to_remove: list[Any] | None = None
    propagate_schema_tags: bool | None = None


async def _draft(call: RegistryCall, subject: str, *, may_inherit: bool = False) -> SchemaDraft:
    """Validate the schema in the request's body. The user must be allowed to read its
    references."""
    body = call.decoded(_Body)
    if body.rule_set and any(body.rule_set.values()):
        raise unsupported("rules (ruleSet)", Code.INVALID_RULE_SET)
    if body.schema_tags_to_add or body.schema_tags_to_remove or body.propagate_schema_tags:
        raise unsupported("changing the tags in a schema")
    schema = body.schema if body.schema and not body.schema.isspace() else ""
    if not schema and not may_inherit:
        raise RegistryRefusal(Code.INVALID_SCHEMA, "Empty schema")
    if (kind := body.schema_type or "AVRO") not in formats.TYPES:
        text = f"Invalid schema type {kind[:40]}: it is one of {', '.join(formats.TYPES)}"
        raise RegistryRefusal(Code.INVALID_SCHEMA, text)
    if len(body.references or ()) > REFERENCES_MAX:
        raise too_many_references()
    context, references = names.context_of(subject), []
    for each in body.references or ():
        target = await call.permitted(names.within(context, each.subject), RequiredOperations.READ)
        stored = target if context == names.DEFAULT else each.subject
        references.append(SchemaReference(each.name, stored, each.version))
    given_id, normalize = -1 if body.id is None else body.id, call.flag("normalize")
    return SchemaDraft(
        schema, kind, tuple(references), body.metadata, given_id, body.version or 0, normalize
    )


async def _version(call: RegistryCall, given: str, text: str) -> SubjectVersion:
    """Return the subject's version that the URL names.

    A version that another schema refers to is served even while the brokers are down, because
    deserializers need it.
    """
    subject, number = (
        await call.permitted(call.qualified(given), RequiredOperations.READ),
        version_number(text),
    )
    if (subject, number) in call.registry.reader.state.referrers:
        state = await call.recent()
        found = state.version(subject, number)
        if found is not None and not found.is_deleted and state.is_referred_to(found):
            if state.aliased(subject) == subject:
                return found
    subject, state = await call.subject(given, RequiredOperations.READ)
    try:
        return changes.version_of(state, subject, number, deleted=call.flag("deleted"))
    except RegistryRefusal:
        for other in state.elsewhere(subject):
            with suppress(RegistryRefusal):
                return changes.version_of(state, other, number, deleted=call.flag("deleted"))
        raise


@routes.add("GET", "/subjects")
async def subjects(call: RegistryCall) -> list[str]:
    """List the subjects that the user may read."""
    state, prefix = await call.current(), call.prefix(names.ANY)
    is_only_deleted = call.flag("deletedOnly")
    is_any = call.flag("deleted") and not is_only_deleted
    found = [
        name
        for name, versions in state.subjects.items()
        if names.has_prefix(name, prefix)
        and (is_any or all(each.is_deleted for each in versions.values()) == is_only_deleted)
    ]
    return call.page(await call.readable(sorted(found)))


@routes.add("GET", "/subjects/{}/versions")
async def versions(call: RegistryCall, given: str) -> list[int]:
    """List the version numbers of a subject."""
    subject, state = await call.subject(given, RequiredOperations.READ)
    is_only_deleted, has_signs = call.flag("deletedOnly"), call.flag("deletedAsNegative")
    deleted = call.flag("deleted") or is_only_deleted or has_signs
    found = changes.versions_of(state, subject, deleted=deleted)
    return call.page(
        -each.number if has_signs and each.is_deleted else each.number
        for each in found
        if each.is_deleted or not is_only_deleted
    )


@routes.add("GET", "/subjects/{}/versions/{}")
async def version(call: RegistryCall, given: str, text: str) -> Document:
    """Return one version of a subject, selected by its number or by `latest`."""
    return await call.described(await _version(call, given, text))


@routes.add("GET", "/subjects/{}/versions/{}/schema")
async def version_text(call: RegistryCall, given: str, text: str) -> Verbatim:
    """Return only the schema text of one version of a subject."""
    return Verbatim(await call.schema_text((await _version(call, given, text)).schema))


@routes.add("GET", "/subjects/{}/versions/{}/referencedby")
async def referenced_by(call: RegistryCall, given: str, text: str) -> list[int]:
    """List the ids of the schemas that refer to a version."""
    (subject, state), number = (
        await call.subject(given, RequiredOperations.READ),
        version_number(text),
    )
    found = changes.version_of(state, subject, number, deleted=True)
    users = list(state.referring(found, deleted=call.flag("deleted")))
    readable = set(await call.readable(each.subject for each in users))
    return call.page(dict.fromkeys(each.schema.id for each in users if each.subject in readable))


@routes.add("GET", "/subjects/{}/metadata")
async def latest_with_metadata(call: RegistryCall, given: str) -> Document:
    """Return a subject's latest version whose metadata has the query's `key` and `value` pairs."""
    subject, state = await call.subject(given, RequiredOperations.READ)
    wanted = set(zip(call.query.get("key", ()), call.query.get("value", ()), strict=False))
    found = changes.versions_of(state, subject, deleted=call.flag("deleted"))
    for each in reversed(found):
        metadata = each.schema.value.metadata
        if metadata and metadata.properties and wanted <= metadata.properties.items():
            return await call.described(each)
    raise RegistryRefusal(Code.SCHEMA_NOT_FOUND, "Schema not found")


@routes.add("POST", "/subjects/{}/versions")
async def register(call: RegistryCall, given: str) -> Document:
    """Register a schema under a subject, as serializers with `auto.register.schemas` do."""
    subject, state = await call.subject(given, RequiredOperations.REGISTER)
    if call.flag("force"):
        raise unsupported("force=true when registering; set the compatibility level NONE instead")
    draft = await _draft(call, subject, may_inherit=True)
    number, schema = await call.registry.register(subject, draft, state)
    document = {"id": schema.id, "version": number} | content(schema.value, schema.guid)
    if draft.is_descriptor and not call.text("format"):
        # Python's client keeps this text for the id, and its deserializer reads only descriptors.
        return document | {"schema": draft.text}
    return document | {"schema": await call.schema_text(schema)}


@routes.add("POST", "/subjects/{}")
async def look_up(call: RegistryCall, given: str) -> Document:
    """Find a schema among a subject's versions, as serializers that do not register schemas do."""
    subject, state = await call.subject(given, RequiredOperations.READ)
    draft, deleted = await _draft(call, subject), call.flag("deleted")
    found = await call.registry.look_up(subject, draft, deleted=deleted, current=state)
    return await call.described(found)


@routes.add("POST", "/compatibility/subjects/{}/versions", "/compatibility/subjects/{}/versions/{}")
async def check(call: RegistryCall, given: str, text: str | None = None) -> Document:
    """Check whether the schema in the request's body is compatible with a subject's versions, or
    only with the version `text`.

    A malformed schema is an HTTP error, except with the query flag `verbose`, which reports it as
    incompatible.
    """
    subject, _ = await call.subject(given, RequiredOperations.READ)
    number = None if text is None else version_number(text)
    try:
        messages = await call.registry.check(subject, await _draft(call, subject), number)
    except RegistryRefusal as refusal:
        if refusal.code is not Code.INVALID_SCHEMA or not call.flag("verbose"):
            raise
        messages = [str(refusal)]
    verdict: Document = {"is_compatible": not messages}
    return verdict | {"messages": messages} if call.flag("verbose") else verdict


@routes.add("DELETE", "/subjects/{}")
async def delete_subject(call: RegistryCall, given: str) -> list[int]:
    """Delete a subject, softly unless `permanent` is set, and return its version numbers."""
    (subject, _), permanent = (
        await call.subject(given, RequiredOperations.DELETE),
        call.flag("permanent"),
    )
    return await call.registry.writer.write(
        lambda state: changes.delete_subject(state, subject, permanent)
    )


@routes.add("DELETE", "/subjects/{}/versions/{}")
async def delete_version(call: RegistryCall, given: str, text: str) -> int:
    """Delete one version, softly unless `permanent` is set, and return its number."""
    (subject, _), number = (
        await call.subject(given, RequiredOperations.DELETE),
        version_number(text),
    )
    return await call.registry.writer.write(
        lambda state: changes.delete_version(state, subject, number, call.flag("permanent"))
    )


@routes.add("POST", "/subjects/{}/versions/{}/tags")
async def tags(call: RegistryCall, given: str, text: str) -> None:
    """Reject the request, because this registry cannot change the tags in a schema."""
    raise unsupported("changing the tags in a schema")
