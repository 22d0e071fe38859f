"""One request as the routes see it: its user, its parameters, its body, and the table of routes."""

from __future__ import annotations

from codecs import BOM_UTF8
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final, TypeVar
from uuid import UUID

import msgspec
import trio

from cli.servers.registry.permissions import RequiredOperations, SubjectPermissions
from cli.servers.web.logins import WebUser
from partitions.client import ClientError
from partitions.registry import names
from partitions.registry.changes import LATEST
from partitions.registry.codes import Code, RegistryRefusal
from partitions.registry.reader import SILENCE_S
from partitions.registry.records import NUMBER_MAX, SchemaValue
from partitions.registry.registry import RegistryInstance
from partitions.registry.state import RegistryState, StoredSchema, SubjectVersion

T = TypeVar("T")
Route = Callable[..., Awaitable[object]]
"""It gets a `RegistryCall`, and the variable parts of its path."""
Document = dict[str, Any]

SUBJECT_CHARACTERS_MAX: Final = 1000


class RegistryRoutes:
    """The routes of one module, by method and path. `{}` in a path is any one part."""

    def __init__(self) -> None:
        self.table: list[tuple[str, str, Route]] = []

    def add(self, method: str, *paths: str) -> Callable[[Route], Route]:
        """A decorator."""

        def added(route: Route) -> Route:
            self.table += [(method, path, route) for path in paths]
            return route

        return added


class Verbatim(str):
    """A response that is not encoded as JSON."""

    __slots__ = ()


def unsupported(what: str, code: Code = Code.NOT_PERMITTED) -> RegistryRefusal:
    """The error for a feature of Confluent's registry that this one lacks."""
    return RegistryRefusal(code, f"This registry does not support {what}.")


@dataclass(slots=True)
class RegistryCall:
    """Its methods raise RegistryRefusal."""

    registry: RegistryInstance
    permissions: SubjectPermissions
    user: WebUser
    query: dict[str, list[str]]
    body: bytes
    context: str | None = None
    """That of a path that begins with /contexts/NAME."""

    def text(self, name: str) -> str:
        """A parameter of the query, or an empty text."""
        return self.query[name][0] if name in self.query else ""

    def flag(self, name: str) -> bool:
        """Python's clients write `True`."""
        return self.text(name).lower() == "true"

    def page(self, items: Iterable[T], limit_max: int = NUMBER_MAX) -> list[T]:
        """The items that `offset` and `limit` select."""
        offset, limit = number(self.text("offset") or "0"), number(self.text("limit") or "-1")
        if offset is None or limit is None or offset < 0:
            raise RegistryRefusal(Code.BAD_REQUEST, "offset and limit must be whole numbers.")
        return list(islice(items, offset, offset + (limit if 0 < limit < limit_max else limit_max)))

    def decoded(self, shape: type[T]) -> T:
        """The body."""
        try:
            return msgspec.json.decode(self.body.removeprefix(BOM_UTF8), type=shape, strict=False)
        except msgspec.ValidationError as error:
            raise RegistryRefusal(Code.UNPROCESSABLE, f"The request is invalid: {error}") from error
        except (msgspec.DecodeError, ValueError, RecursionError) as error:
            raise RegistryRefusal(Code.BAD_REQUEST, f"The request is not JSON: {error}") from error

    def qualified(self, given: str) -> str:
        """A subject in the context of the path, unless it names its own."""
        return names.within(self.context or names.DEFAULT, given.removeprefix(names.ANY))

    def prefix(self, default: str = "") -> str:
        """The query's `subjectPrefix`, for `names.has_prefix`."""
        is_given = "subjectPrefix" in self.query or self.context is not None
        given = self.text("subjectPrefix") if is_given else default
        return given if given.startswith(names.ANY) else self.qualified(given)

    async def permitted(self, subject: str, need: RequiredOperations) -> str:
        """The subject, if its name is valid and the user has this permission on it."""
        check_subject(subject)
        await self.permissions.require(self.user, need, subject)
        return subject

    async def subject(self, given: str, need: RequiredOperations) -> tuple[str, RegistryState]:
        """The subject that a path means, and the current state. Of an alias, the user needs this
        permission on both names."""
        name = await self.permitted(self.qualified(given), need)
        state = await (
            self.current() if need is RequiredOperations.READ else self.registry.before_change()
        )
        target = state.aliased(name)
        return name if target == name else await self.permitted(target, need), state

    async def readable(self, subjects: Iterable[str]) -> list[str]:
        """Those that the user may read."""
        return await self.permissions.allowed(self.user, RequiredOperations.READ, subjects)

    async def current(self) -> RegistryState:
        """The state with all that has been acknowledged."""
        return await self.registry.reader.current()

    async def recent(self) -> RegistryState:
        """The state for what never changes. It does not depend on brokers."""
        reader = self.registry.reader
        if not reader.may_answer_by_id:
            with trio.move_on_after(SILENCE_S):
                await reader.recent()
        return reader.state

    async def best(self) -> RegistryState:
        """The current state, or the recent one if brokers do not respond."""
        reader = self.registry.reader
        if not reader.is_cut_off:
            with trio.move_on_after(SILENCE_S), suppress(ClientError):
                await reader.catch_up()
        return reader.state

    async def schema_text(self, schema: StoredSchema) -> str:
        """In the `format` of the query."""
        if (name := self.text("format")) == "logical":
            raise unsupported("format=logical")
        return await self.registry.formatted(schema, name) if name else schema.value.schema

    async def described(self, version: SubjectVersion) -> Document:
        """A version, in the `format` of the query."""
        own = {"subject": version.subject, "version": version.number, "id": version.schema.id}
        rest = content(version.schema.value, version.schema.guid)
        rest["schema"] = await self.schema_text(version.schema)
        return own | rest | {"ts": version.timestamp_ms, "deleted": version.is_deleted}


def content(value: SchemaValue, guid: bytes) -> Document:
    """What all responses say about a schema."""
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
    """Of `staging`, `.staging` or `:.staging:`."""
    name = given.removeprefix(":").removesuffix(":")
    if ":" in name:
        raise RegistryRefusal(
            Code.BAD_REQUEST, f"Context name '{name[:100]}' cannot contain a colon"
        )
    return name if name.startswith(".") else f".{name}"


def check_subject(subject: str, *, may_be_scope: bool = False) -> None:
    """`may_be_scope`: a context without a name is valid too."""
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
    """None unless it is a whole number of 32 bits."""
    digits = text.removeprefix("-")
    if digits.isascii() and digits.isdigit() and len(digits) <= 10 and int(digits) <= NUMBER_MAX:
        return int(text)
    return None


def version_number(text: str) -> int:
    """A number, or LATEST."""
    found = LATEST if text.strip().lower() == "latest" else number(text.strip())
    if found is None or (found <= 0 and found != LATEST):
        raise RegistryRefusal(
            Code.INVALID_VERSION,
            f"The specified version '{text}' is not a valid version id. "
            'Allowed values are between [1, 2^31-1] and the string "latest"',
        )
    return found
