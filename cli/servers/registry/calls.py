"""Define the request object that the registry's routes get, and the table that collects routes."""

from codecs import BOM_UTF8
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final
from uuid import UUID

import msgspec
import trio

from cli.servers.registry.permissions import RequiredOperations, SubjectPermissions
from cli.servers.web.logins import WebUser
from partitions.clients.kafka import ClientError
from partitions.clients.registry.changes import LATEST
from partitions.clients.registry.codes import Code, RegistryRefusal
from partitions.clients.registry.registry import RegistryInstance
from partitions.protocol.schemas import names
from partitions.protocol.schemas.records import NUMBER_MAX, SchemaValue
from partitions.protocol.schemas.state import RegistryState, StoredSchema, SubjectVersion

Route = Callable[..., Awaitable[object]]
"""A route is called with a `RegistryCall`, followed by the variable segments of its path."""
Document = dict[str, Any]

SUBJECT_CHARACTERS_MAX: Final = 1000


class RegistryRoutes:
    """One module's routes by method and path. `{}` in a path matches any one segment."""

    def __init__(self) -> None:
        self.table: list[tuple[str, str, Route]] = []

    def add(self, method: str, *paths: str) -> Callable[[Route], Route]:
        """Return a decorator that registers a route for this method at each of the paths."""

        def added(route: Route) -> Route:
            self.table += [(method, path, route) for path in paths]
            return route

        return added


class Verbatim(str):
    """A route returns this string type to have its text sent as it is, without JSON encoding."""

    __slots__ = ()


def unsupported(what: str, code: Code = Code.NOT_PERMITTED) -> RegistryRefusal:
    """Build the error for a feature of Confluent's registry that this one lacks."""
    return RegistryRefusal(code, f"This registry does not support {what}.")


@dataclass(slots=True)
class RegistryCall:
    """A call is one HTTP request to the registry. Its methods raise RegistryRefusal to reject
    it."""

    registry: RegistryInstance
    permissions: SubjectPermissions
    user: WebUser
    query: dict[str, list[str]]
    body: bytes
    context: str | None = None
    """The NAME of a path that begins with /contexts/NAME."""

    def text(self, name: str) -> str:
        """Return a query parameter, or an empty string if it is absent."""
        return self.query[name][0] if name in self.query else ""

    def flag(self, name: str) -> bool:
        """Return whether a query parameter is "true" in any case, since Python's clients send
        `True`."""
        return self.text(name).lower() == "true"

    def page[T](self, items: Iterable[T], limit_max: int = NUMBER_MAX) -> list[T]:
        """Return the items that the query parameters `offset` and `limit` select."""
        offset, limit = number(self.text("offset") or "0"), number(self.text("limit") or "-1")
        if offset is None or limit is None or offset < 0:
            raise RegistryRefusal(Code.BAD_REQUEST, "offset and limit must be whole numbers.")
        return list(islice(items, offset, offset + (limit if 0 < limit < limit_max else limit_max)))

    def decoded[T](self, shape: type[T]) -> T:
        """Parse the request's JSON body, and validate it as the type `shape`."""
        try:
            return msgspec.json.decode(self.body.removeprefix(BOM_UTF8), type=shape, strict=False)
        except msgspec.ValidationError as error:
            raise RegistryRefusal(Code.UNPROCESSABLE, f"The request is invalid: {error}") from error
        except (msgspec.DecodeError, ValueError, RecursionError) as error:
            raise RegistryRefusal(Code.BAD_REQUEST, f"The request is not JSON: {error}") from error

    def qualified(self, given: str) -> str:
        """Prefix a subject with the context from the URL's path, unless the subject names its
        own."""
        return names.within(self.context or names.DEFAULT, given.removeprefix(names.ANY))

    def prefix(self, default: str = "") -> str:
        """Return the query parameter `subjectPrefix`, or `default` if it is absent, for filtering
        subjects by name.

        If the URL's path names a schema context, that context is put before the prefix.
        """
        is_given = "subjectPrefix" in self.query or self.context is not None
        given = self.text("subjectPrefix") if is_given else default
        return given if given.startswith(names.ANY) else self.qualified(given)

    async def permitted(self, subject: str, need: RequiredOperations) -> str:
        """Validate a subject's name and the user's permission on it, and return the subject."""
        check_subject(subject)
        await self.permissions.require(self.user, need, subject)
        return subject

    async def subject(self, given: str, need: RequiredOperations) -> tuple[str, RegistryState]:
        """Resolve the subject name from the URL's path, check that the user has the permission
        `need`, and return the name with the registry's current state.

        If the subject is an alias, its target is returned, and the user needs the permission on
        both.
        """
        name = await self.permitted(self.qualified(given), need)
        state = await (
            self.current() if need is RequiredOperations.READ else self.registry.before_change()
        )
        target = state.aliased(name)
        return name if target == name else await self.permitted(target, need), state

    async def readable(self, subjects: Iterable[str]) -> list[str]:
        """Return the subjects, among those given, that the user may read."""
        return await self.permissions.allowed(self.user, RequiredOperations.READ, subjects)

    async def current(self) -> RegistryState:
        """Return the registry's state, including every change that has been acknowledged."""
        return await self.registry.reader.current()

    async def recent(self) -> RegistryState:
        """Return the registry's in-memory state, which may lack the latest writes to the schemas
        topic.

        That suffices for data that never changes, such as the schema with a given id, and works
        while the brokers are down.
        """
        reader = self.registry.reader
        if not reader.may_answer_by_id:
            with trio.move_on_after(reader.silence_s):
                await reader.recent()
        return reader.state

    async def best(self) -> RegistryState:
        """Return the current state, or the last known one if the brokers do not respond."""
        reader = self.registry.reader
        if not reader.is_cut_off:
            with trio.move_on_after(reader.silence_s), suppress(ClientError):
                await reader.catch_up()
        return reader.state

    async def schema_text(self, schema: StoredSchema) -> str:
        """Return a schema's text in the format that the query parameter `format` requests."""
        if (name := self.text("format")) == "logical":
            raise unsupported("format=logical")
        return await self.registry.formatted(schema, name) if name else schema.value.schema

    async def described(self, version: SubjectVersion) -> Document:
        """Build the JSON document of a subject's version, with its schema in the requested
        format."""
        own = {"subject": version.subject, "version": version.number, "id": version.schema.id}
        rest = content(version.schema.value, version.schema.guid)
        rest["schema"] = await self.schema_text(version.schema)
        return own | rest | {"ts": version.timestamp_ms, "deleted": version.is_deleted}


def content(value: SchemaValue, guid: bytes) -> Document:
    """Return the JSON fields that every response about a schema has."""
    document: Document = {"guid": UUID(bytes=guid), "schemaType": value.schema_type or "AVRO"}
    if value.references:
        document["references"] = value.references
    if value.metadata is not None:
        document["metadata"] = value.metadata
    if value.rule_set is not None:
        document["ruleSet"] = value.rule_set
    document["schema"] = value.schema
    return document


def context_name(given: str) -> str:
    """Normalize a context's name: `staging`, `.staging` and `:.staging:` all give `.staging`."""
    name = given.removeprefix(":").removesuffix(":")
    if ":" in name:
        raise RegistryRefusal(
            Code.BAD_REQUEST, f"Context name '{name[:100]}' cannot contain a colon"
        )
    return name if name.startswith(".") else f".{name}"


def check_subject(subject: str, *, may_be_scope: bool = False) -> None:
    """Raise RegistryRefusal if a subject's name is invalid.

    With `may_be_scope`, a schema context without a subject, such as `:.staging:`, is accepted too.
    """
    if len(subject) > SUBJECT_CHARACTERS_MAX:
        text = f"A subject has at most {SUBJECT_CHARACTERS_MAX} characters."
        raise RegistryRefusal(Code.INVALID_SUBJECT, text)
    context, name = names.split(subject)
    has_control = any(each < " " or "\x7f" <= each <= "\x9f" for each in subject)
    is_reserved = name in ("__GLOBAL", "__EMPTY") or subject != names.joined(context, name)
    if has_control or is_reserved or (context == names.GLOBAL if name else not may_be_scope):
        raise RegistryRefusal(
            Code.INVALID_SUBJECT, f"The specified subject {subject!r} is not valid."
        )


def number(text: str) -> int | None:
    """Parse a signed 32-bit integer, or return None if the text is not one."""
    digits = text.removeprefix("-")
    if digits.isascii() and digits.isdigit() and len(digits) <= 10 and int(digits) <= NUMBER_MAX:
        return int(text)
    return None


def version_number(text: str) -> int:
    """Parse a positive version number, or return `LATEST` for "latest" and -1."""
    found = LATEST if text.strip().lower() == "latest" else number(text.strip())
    if found is None or (found <= 0 and found != LATEST):
        raise RegistryRefusal(
            Code.INVALID_VERSION,
            f"The specified version '{text}' is not a valid version id. "
            'Allowed values are between [1, 2^31-1] and the string "latest"',
        )
    return found
