"""Views that browse the schema registry, compare versions, and check and register new ones."""

import difflib
from collections.abc import Callable, Container
from functools import partial
from http import HTTPStatus
from textwrap import shorten
from typing import Final

import msgspec
import trio

from cli.servers.console.records import decoding
from cli.servers.console.records.chunks import RecordField
from cli.servers.console.records.schemas import client_of
from cli.servers.console.routes import ConsoleRoutes, Data, Done, ViewRefused, url
from cli.servers.console.views import forms
from cli.servers.console.visit import Visit
from partitions.clients.registry.formats import LEVELS, TYPES
from partitions.clients.tools.errors import Invalid, NotFound
from partitions.clients.tools.registry_client.client import (
    NO_SUBJECT,
    RegistryClient,
    RegistryRefused,
    SchemaEntry,
    reasons_in,
)

LISTED_S: Final = 10.0
"""The list of subjects is cached this long, since the registry sends every schema's text for it."""
COMPARED_LINES_MAX: Final = 3000
"""Longer schemas are not compared, because a diff can take quadratic time."""
VERSIONS_SHOWN: Final = 200
REASONS_SHOWN: Final = 5
REASON_CHARACTERS: Final = 400
_SIGNS: Final = {"+": "added", "-": "removed", " ": "same", "@": "gap"}

routes = ConsoleRoutes()


async def _ask[T](visit: Visit, work: Callable[[RegistryClient], T]) -> T:
    """Call the user's registry client in a thread, because that client blocks."""
    return await trio.to_thread.run_sync(work, await client_of(visit), abandon_on_cancel=True)


@routes.page("/schemas", "schemas.html", when_down=True)
async def listing(visit: Visit) -> Data:
    """List the subjects that the user may see, each with its latest version."""
    try:
        rows = await visit.shared("subjects", partial(_ask, visit, _subjects), LISTED_S)
    except Invalid as error:
        return {"subjects": None, "reason": error.reason}
    found = forms.searched(visit, rows, lambda row: f"{row['subject']} {row['type'] or ''}")
    return {"subjects": visit.paged(found), "types": list(TYPES)}


def _subjects(client: RegistryClient) -> list[Data]:
    latest = {e.subject: (e.type, e.version, e.id) for e in client.latest_versions()}
    return [
        {"subject": name, "type": kind, "version": version, "id": number}
        for name in client.subjects()
        for kind, version, number in [latest.get(name, (None, None, None))]
    ]


@routes.page("/schemas/{subject}", "schema.html", when_down=True)
async def version(visit: Visit, subject: str) -> Data:
    """Show a subject's `version` (default: latest) and its diff to `against` (default:
    previous)."""
    wanted, against = visit.number("version", 0, 1), visit.number("against", 0, 1)
    work = partial(_ask, visit, partial(_version, subject, wanted, against))
    found = await visit.shared(("subject", subject, wanted, against), work)
    topic = subject.removesuffix("-value") if subject.endswith("-value") else subject[:-4]
    has_topic = subject.endswith(("-value", "-key")) and topic in await visit.topics()
    return {**found, "topic": topic if has_topic else None, "levels": list(LEVELS)}


def _versions(subject: str, client: RegistryClient) -> list[int]:
    try:
        return client.versions(subject)
    except NotFound:
        raise ViewRefused(f"There is no subject {subject}.", 404) from None


def _version(subject: str, wanted: int, against: int, client: RegistryClient) -> Data:
    numbers = _versions(subject, client)
    latest = client.version(subject)
    entry = client.version(subject, wanted) if wanted else latest
    against = against or max([n for n in numbers if n < (entry.version or 0)], default=0)
    shown = _laid_out(entry)
    former = _laid_out(client.version(subject, against)).text if against else None
    return {
        "subject": subject,
        "versions": numbers[-VERSIONS_SHOWN:],
        "version_count": len(numbers),
        "version": entry.version,
        "id": entry.id,
        "type": entry.type,
        "level": client.level(subject),
        "schema": shown._asdict(),
        "references": entry.references or [],
        "latest": _editable(latest),
        "against": against or None,
        "differences": None if former is None else _differences(former, shown.text),
    }


def _laid_out(entry: SchemaEntry) -> decoding.Shown:
    data = entry.schema.encode(errors="replace")
    return decoding.plain(
        RecordField(data, len(data)), "text" if entry.type == "PROTOBUF" else "auto"
    )


def _editable(entry: SchemaEntry) -> str:
    """Return the untruncated schema text that prefills the form for a new version."""
    if _laid_out(entry).kind != "JSON":
        return entry.schema
    return msgspec.json.format(entry.schema.encode(errors="backslashreplace"), indent=2).decode()


def _differences(old: str, new: str) -> list[tuple[str, str]] | None:
    """Return a unified diff as pairs of kind and line, or None if the schemas are too long."""
    before, after = old.splitlines(), new.splitlines()
    if max(len(before), len(after)) > COMPARED_LINES_MAX:
        return None
    lines = list(difflib.unified_diff(before, after, lineterm="", n=4))[3:]
    return [(_SIGNS[line[0]], "…" if line[0] == "@" else line) for line in lines]


@routes.action("/schemas", when_down=True)
async def create(visit: Visit) -> Done:
    """Create a subject by registering its first version."""
    subject = forms.new_name(visit, "subject", "subject")
    new = SchemaEntry(_text(visit), forms.choice(visit, "type", TYPES))
    return await _ask(visit, partial(_create, subject, new))


def _create(subject: str, new: SchemaEntry, client: RegistryClient) -> Done:
    try:
        client.versions(subject)
    except NotFound:
        return _register(subject, new, client)
    raise ViewRefused(f"Subject {subject} already exists. Its page takes a new version.", 409)


@routes.action("/schemas/{subject}/versions", when_down=True)
async def register(visit: Visit, subject: str) -> Done:
    """Register a new version, with the type and the references of the subject's latest version."""
    text = _text(visit)
    earlier = await forms.former(_ask(visit, lambda own: own.versions(subject))) or []
    return await _ask(
        visit, lambda own: _register(subject, _successor(own, subject, text), own, earlier)
    )


@routes.action("/schemas/{subject}/check", when_down=True)
async def check(visit: Visit, subject: str) -> Done:
    """Check whether a new version would be compatible, without registering it."""
    text = _text(visit)
    await _ask(visit, lambda own: _require_compatible(own, subject, _successor(own, subject, text)))
    return Done("It is compatible. Nothing is registered yet.", url("/schemas/{}", subject))


@routes.action("/schemas/{subject}/level", when_down=True)
async def set_level(visit: Visit, subject: str) -> Done:
    """Set the compatibility level of one subject."""
    forms.required(visit, "level", "a level")
    level = forms.choice(visit, "level", LEVELS)
    await _ask(visit, partial(_versions, subject))  # A registry takes a level for any name.
    earlier = await forms.former(_ask(visit, lambda client: client.level(subject)))
    await _ask(visit, lambda client: client.set_level(subject, level))
    state = "already was" if earlier == level else "is now"
    return Done(f"The compatibility of {subject} {state} {level}.", url("/schemas/{}", subject))


def _text(visit: Visit) -> str:
    return forms.required(visit, "schema", "the schema").replace("\r\n", "\n")


def _successor(client: RegistryClient, subject: str, text: str) -> SchemaEntry:
    latest = client.version(subject)
    return SchemaEntry(text, latest.type, latest.references)


def _require_compatible(client: RegistryClient, subject: str, new: SchemaEntry) -> None:
    try:
        verdict = client.check(subject, new, None, normalize=False)
    except RegistryRefused as error:
        if error.code != NO_SUBJECT:
            raise
        return
    if not verdict.is_compatible:
        reasons = reasons_in(verdict.messages or [])
        told = [shorten(each, REASON_CHARACTERS).rstrip(".") for each in reasons[:REASONS_SHOWN]]
        if len(reasons) > REASONS_SHOWN:
            told.append(f"and {len(reasons) - REASONS_SHOWN:,} more")
        raise ViewRefused(f"It is not compatible: {'; '.join(told) or 'no reason is given'}.", 409)


def _register(
    subject: str, new: SchemaEntry, client: RegistryClient, earlier: Container[int | None] = ()
) -> Done:
    """Register a schema. The registry rejects an incompatible one, and reuses an equal one among
    the `earlier` versions."""
    try:
        number, found = client.register(subject, new, normalize=False)
    except RegistryRefused as error:
        if error.status == HTTPStatus.CONFLICT:
            _require_compatible(client, subject, new)  # Its reasons are easier to read.
        raise
    text = f"This is version {found} of {subject}, with id {number}."
    if found in earlier:
        text = f"Nothing was changed: version {found} of {subject} already has this schema."
    return Done(text, url("/schemas/{}", subject, version=found))
