"""One request as the routes see it: its user, its parameters, its body, and the table of routes."""

from __future__ import annotations

from codecs import BOM_UTF8
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final, TypeVar
from uuid import UUID

import msgspec
import trio

from cli.servers.registry.rights import Need, Rights
from cli.servers.web.logins import User
from partitions.registry.changes import LATEST
from partitions.registry.codes import Code, Refusal
from partitions.registry.reader import SILENCE_S
from partitions.registry.records import NUMBER_MAX, SchemaValue
from partitions.registry.registry import Registry
from partitions.registry.state import CONTEXT_PREFIX, Schema, State, Version

T = TypeVar("T")
Route = Callable[..., Awaitable[object]]
"""It gets a `Call`, and the variable parts of its path."""
Document = dict[str, Any]

SUBJECT_CHARACTERS_MAX: Final = 1000
_DEFAULT_CONTEXT: Final = ":.:"
_ANY_CONTEXT: Final = ":*:"


class Routes:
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


def unsupported(what: str, code: Code = Code.NOT_PERMITTED) -> Refusal:
    """The error for a feature of Confluent's registry that this one lacks."""
    return Refusal(code, f"This registry does not support {what}.")


@dataclass(slots=True)
class Call:
    """Its methods raise Refusal."""

    registry: Registry
    rights: Rights
    user: User
    query: dict[str, list[str]]
    body: bytes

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
            raise Refusal(Code.BAD_REQUEST, "offset and limit must be whole numbers.")
        return list(islice(items, offset, offset + (limit if 0 < limit < limit_max else limit_max)))

    def decoded(self, shape: type[T]) -> T:
        """The body."""
        try:
            return msgspec.json.decode(self.body.removeprefix(BOM_UTF8), type=shape, strict=False)
        except msgspec.ValidationError as error:
            raise Refusal(Code.UNPROCESSABLE, f"The request is invalid: {error}") from error
        except (msgspec.DecodeError, ValueError, RecursionError) as error:
            raise Refusal(Code.BAD_REQUEST, f"The request is not JSON: {error}") from error

    async def subject(self, given: str, need: Need) -> str:
        """The name of a subject on which the user has this right."""
        name = subject_name(given)
        await self.rights.require(self.user, need, name)
        return name

    async def readable(self, subjects: Iterable[str]) -> list[str]:
        """Those that the user may read."""
        return await self.rights.allowed(self.user, Need.READ, subjects)

    async def current(self) -> State:
        """The state with all that has been acknowledged."""
        return await self.registry.reader.current()

    async def recent(self) -> State:
        """The state for what never changes. It does not depend on brokers."""
        reader = self.registry.reader
        if not reader.may_answer_by_id:
            with trio.move_on_after(SILENCE_S):
                await reader.recent()
        return reader.state

    async def schema_text(self, schema: Schema) -> str:
        """In the `format` of the query."""
        if (name := self.text("format")) == "logical":
            raise unsupported("format=logical")
        return await self.registry.formatted(schema, name) if name else schema.value.schema

    async def described(self, version: Version) -> Document:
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


def unqualified(given: str) -> str:
    """A name or a prefix without the default context, which is the only one."""
    name = given.removeprefix(_DEFAULT_CONTEXT).removeprefix(_ANY_CONTEXT)
    if name.startswith(CONTEXT_PREFIX):
        raise unsupported("contexts (subjects that begin with ':.')", Code.INVALID_SUBJECT)
    return name


def subject_name(given: str) -> str:
    """A valid name."""
    name = unqualified(given)
    if len(name) > SUBJECT_CHARACTERS_MAX:
        text = f"A subject has at most {SUBJECT_CHARACTERS_MAX} characters."
        raise Refusal(Code.INVALID_SUBJECT, text)
    has_control = any(each < " " or "\x7f" <= each <= "\x9f" for each in name)
    if has_control or name in ("", "__GLOBAL", "__EMPTY"):
        raise Refusal(Code.INVALID_SUBJECT, f"The specified subject {name!r} is not valid.")
    return name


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
        raise Refusal(
            Code.INVALID_VERSION,
            f"The specified version '{text}' is not a valid version id. "
            'Allowed values are between [1, 2^31-1] and the string "latest"',
        )
    return found
