"""The view that produces a record, by default encoded and partitioned like the topic's others."""

import base64
import random
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

import trio
from starlette.datastructures import QueryParams

from cli.records import readable
from cli.records.filters import RecordFilter
from cli.records.partitioners import PARTITIONERS
from cli.servers.console.records import placing, schemas, sending
from cli.servers.console.records.chunks import FoundRecord, SearchCriteria
from cli.servers.console.records.scan import ScanSpan
from cli.servers.console.routes import ConsoleRoutes, Done, ViewRefused, url
from cli.servers.console.views import forms
from cli.servers.console.views.records import RecordSearch
from cli.servers.console.views.topics import partitions_of
from cli.servers.console.visit import Visit
from metadata.input.text import hint
from partitions.broker.delays.times import DELIVER_AFTER, DELIVER_AT, due_ms
from partitions.clients.kafka import TopicPartition
from partitions.clients.tools.admin import delays
from partitions.clients.tools.admin.subjects import follow
from partitions.clients.tools.admin.topics import is_compacted
from partitions.clients.tools.words import duration
from partitions.protocol.records import Record

ENCODINGS: Final[Mapping[str, Callable[[str], bytes]]] = {
    "text": lambda text: text.replace("\r\n", "\n").encode(),  # forms have CRLF
    "hex": bytes.fromhex,
    "base64": lambda text: base64.b64decode("".join(text.split()), validate=True),
    "int32": lambda text: int(text).to_bytes(4, signed=True),
    "int64": lambda text: int(text).to_bytes(8, signed=True),
}
AUTO: Final = "auto"
"""The form's choice to imitate the topic's existing records.

As a partitioner, it picks the partition that already has the key. As an encoding, it uses the
topic's schema, or the integer format of recent records, or else text.
"""
RECENT: Final = 20
"""How many of the newest records are sampled to learn how a topic is encoded and partitioned."""
RECENT_S: Final = 1.0

routes = ConsoleRoutes()


@routes.action("/topics/{topic}/records")
async def send(visit: Visit, topic: str) -> Done:
    """Send one record. An empty key is null, and so is the value of a `tombstone`. A record with
    the header of a delay goes to the topic's delay topic."""
    await partitions_of(visit, topic)
    if visit.flag("tombstone") and visit.text("value"):
        text = "Nothing was sent: a tombstone has no value. Empty the value, or clear the checkbox."
        raise ViewRefused(text, 400)
    headers = tuple((name, text.encode()) for name, text in forms.pairs(visit, "headers"))
    destination, of_delay = await _destination(visit, topic, headers)
    # A delay topic's records must be like its target's.
    model, may_ask = await follow(visit.client, topic)
    search = await _look(visit, model if model in await visit.topics() else topic)
    recent = await _recent(search)
    fields: dict[str, schemas.FormField] = {}
    if visit.text("key"):
        fields["key"] = await _encoded(visit, model, "key", recent)
    if not visit.flag("tombstone"):
        fields["value"] = await _encoded(visit, model, "value", recent)
    key = fields["key"].data if "key" in fields else None
    if key == b"" and not fields["key"].headers:
        key = None
    value = fields["value"].data if "value" in fields else None
    remarks = [*of_delay, *[remark for each in fields.values() for remark in each.remarks]]
    headers += tuple(header for each in fields.values() for header in each.headers)
    count = len(await partitions_of(visit, destination))
    partitioner = forms.choice(visit, "partitioner", (AUTO, *PARTITIONERS))
    if given := visit.text("partition").strip():
        number = forms.whole(given, "The partition", 0, count - 1)
    elif key is None or count == len(await partitions_of(visit, search.topic)) == 1:
        number = random.randrange(count)
    elif partitioner == AUTO:
        compacts = may_ask and await is_compacted(visit.client, model)
        number, remark = await _placed(visit, search, destination, key, recent, compacts)
        remarks.append(remark)
    else:
        number = await trio.to_thread.run_sync(PARTITIONERS[partitioner], key) % count
    if number >= count:
        raise ViewRefused(
            f"Nothing was sent: this key belongs in partition {number} of {model}, which the delay "
            f"topic {destination} lacks. Add partitions to it.",
            409,
        )
    one = Record(key=key, value=value, headers=headers)
    offset = await sending.send(visit.client, TopicPartition(destination, number), [one])
    what = "tombstone" if value is None else "record"
    text = " ".join([f"The {what} is at offset {offset} of partition {number}.", *remarks])
    return Done(text, url("/topics/{}/delayed" if of_delay else "/topics/{}/records", topic))


async def _destination(
    visit: Visit, topic: str, headers: Sequence[tuple[str, bytes]]
) -> tuple[str, list[str]]:
    """Return the topic to which a record with these headers is sent, and sentences on its delay.

    As with `quorate produce --delay`, a delayed record goes to the topic's delay topic.
    """
    if not (names := [name for name, _ in headers if name in (DELIVER_AT, DELIVER_AFTER)]):
        return topic, []
    now_ms = visit.client.network.wall_ms()
    try:
        length_ms = due_ms(headers, now_ms) - now_ms
    except ValueError as error:
        raise ViewRefused(f"Nothing was sent: {error}.", 400) from None
    if not (found := await delays.delay_topics_of(visit.client, topic)):
        raise ViewRefused(
            f"Nothing was sent: {topic} has no delay topic that you may see, so {names[0]} would "
            f"delay nothing. {hint('quorate delay create', topic)} creates one.",
            409,
        )
    warning = delays.check_delay(found[0], length_ms)
    when = f"in {duration(length_ms)}" if length_ms > 0 else "at once"
    remarks = [f"It is in {found[0].name}, and due {when}."]
    return found[0].name, [*remarks, f"Warning: {warning}."] if warning else remarks


async def _placed(
    visit: Visit,
    search: RecordSearch,
    destination: str,
    key: bytes,
    recent: Sequence[FoundRecord],
    compacts: bool,
) -> placing.Placed:
    """Find the key's partition in the topic of `search`, or in a delay topic that leads there."""
    known = (await delays.search(visit.client, [search.topic, destination])).found
    names, delayed = {search.topic}, placing.Waiting()
    while more := {x.name for x in known if x.target in names and not x.is_orphan} - names:
        names |= more
    if delay_topics := [each for each in known if each.name in names]:
        delayed = await placing.waiting(visit.client, delay_topics, key)
        search = await _look(visit, search.topic)  # A record may have been delivered meanwhile.
    count = len(await partitions_of(visit, search.topic))
    return await placing.place(
        key, count, delayed, _spans(search), search.scan, recent, is_compacted=compacts
    )


def _spans(search: RecordSearch) -> dict[int, ScanSpan]:
    return {number: ScanSpan(search.firsts[number], end) for number, end in search.ends.items()}


async def _recent(search: RecordSearch) -> list[FoundRecord]:
    scan = search.scan(_spans(search), SearchCriteria(RecordFilter(), backward=True))
    return await scan.step(RECENT, RECENT_S, {})


class SoughtKey(NamedTuple):
    """The keys that a typed text may stand for."""

    keys: dict[str, bytes]
    """By the name of the encoding."""
    problem: str | None = None
    """Why the topic's schema is not among the encodings."""


async def sought_key(visit: Visit, topic: str) -> SoughtKey:
    """Encode the field `key` for a search of `topic`, in each way that Produce could choose."""
    text, encoding = visit.text("key"), forms.choice(visit, "key_encoding", (AUTO, *ENCODINGS))
    if encoding != AUTO:
        return SoughtKey({encoding: _plain("key", text, encoding)})
    keys = {"text": ENCODINGS["text"](text)}
    for name in ("int32", "int64") if _is_integer(text) else ():
        with suppress(ValueError, OverflowError):
            keys[name] = ENCODINGS[name](text)
    search = RecordSearch(Visit(visit.site, visit.session, QueryParams()), topic)
    await search.look("")
    model, recent = await schemas.final_topic(visit, topic), await _recent(search)
    try:
        found = await schemas.encoded(visit, model, "key", keys["text"], recent)
    except schemas.NotEncoded as error:
        return SoughtKey(keys, error.reason)
    return SoughtKey(keys | ({"JSON of its schema": found.data} if found else {}))


async def _look(visit: Visit, topic: str) -> RecordSearch:
    """Return a `RecordSearch` that has the topic's current offsets, bypassing the cache.

    It uses the Kafka client that retries only briefly, so that unavailable partitions do not hold
    up the request.
    """
    visit.account.forget()
    search = RecordSearch(Visit(visit.site, visit.session, QueryParams()), topic)
    await search.look("")
    return search


async def _encoded(
    visit: Visit, topic: str, field: str, recent: Sequence[FoundRecord]
) -> schemas.FormField:
    remarks: list[str] = []
    text, encoding = visit.text(field), forms.choice(visit, f"{field}_encoding", (AUTO, *ENCODINGS))
    if encoding == AUTO:
        if found := await schemas.encoded(visit, topic, field, ENCODINGS["text"](text), recent):
            return found
        encoding = _like(recent, field) if _is_integer(text) else "text"
        remarks += [f"The {field} is an {encoding}, like the others."] * (encoding != "text")
    if visit.text(f"{field}_type").strip():
        raise ViewRefused(f"Nothing was sent: the {field}'s type needs Auto and a schema.", 400)
    return schemas.FormField(_plain(field, text, encoding), remarks)


def _plain(field: str, text: str, encoding: str) -> bytes:
    try:
        return ENCODINGS[encoding](text)
    except (ValueError, OverflowError) as error:
        raise ViewRefused(f"The {field} is not {encoding}: {error}.", 400) from None


def _is_integer(text: str) -> bool:
    return bool(re.fullmatch(r"-?[0-9]+", text.strip()))


def _like(recent: Sequence[FoundRecord], field: str) -> str:
    """Choose how to encode a number that the user typed as a record's key or value (`field`).

    Return "int32" or "int64" if all `recent` records have such an integer in that field, and
    otherwise "text".
    """
    given = [getattr(each, field).data for each in recent if getattr(each, field) is not None]
    kinds = {"text" if readable.integer(x) is None else f"int{8 * len(x)}" for x in given}
    return kinds.pop() if len(kinds) == 1 else "text"
