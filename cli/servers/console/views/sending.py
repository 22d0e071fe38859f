"""The view that produces a record, by default encoded and partitioned like the topic's others."""

from __future__ import annotations

import base64
import random
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Final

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
from partitions.client import TopicPartition
from partitions.records import Record
from partitions.tools.admin.subjects import follow
from partitions.tools.admin.topics import is_compacted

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
    """Send one record. An empty key is null, and so is the value of a `tombstone`."""
    count = len(await partitions_of(visit, topic))
    headers = tuple((name, text.encode()) for name, text in forms.pairs(visit, "headers"))
    partitioner = forms.choice(visit, "partitioner", (AUTO, *PARTITIONERS))
    # A delay topic's records must be like its target's.
    model, may_ask = await follow(visit.client, topic)
    search = await _look(visit, model if model in await visit.topics() else topic)
    spans = {n: ScanSpan(search.firsts[n], end) for n, end in search.ends.items() if n < count}
    recent = await search.scan(spans, SearchCriteria(RecordFilter(), backward=True)).step(
        RECENT, RECENT_S, {}
    )
    fields: dict[str, schemas.FormField] = {}
    if visit.text("key"):
        fields["key"] = await _encoded(visit, model, "key", recent)
    if not visit.flag("tombstone"):
        fields["value"] = await _encoded(visit, model, "value", recent)
    key = fields["key"].data if "key" in fields else None
    if key == b"" and not fields["key"].headers:
        key = None
    value = fields["value"].data if "value" in fields else None
    remarks = [remark for each in fields.values() for remark in each.remarks]
    headers += tuple(header for each in fields.values() for header in each.headers)
    if given := visit.text("partition").strip():
        number = forms.whole(given, "The partition", 0, count - 1)
    elif key is None or count == 1:
        number = random.randrange(count)
    elif partitioner == AUTO:
        compacts = may_ask and await is_compacted(visit.client, model)
        number, remark = await placing.place(
            key, count, spans, search.scan, recent, is_compacted=compacts
        )
        remarks.append(remark)
    else:
        number = await trio.to_thread.run_sync(PARTITIONERS[partitioner], key) % count
    one = Record(key=key, value=value, headers=headers)
    offset = await sending.send(visit.client, TopicPartition(topic, number), [one])
    text = " ".join([f"The record is at offset {offset} of partition {number}.", *remarks])
    return Done(text, url("/topics/{}/records", topic))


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
        encoding = _like(recent, field) if re.fullmatch(r"-?[0-9]+", text.strip()) else "text"
        remarks += [f"The {field} is an {encoding}, like the others."] * (encoding != "text")
    if visit.text(f"{field}_type").strip():
        raise ViewRefused(f"Nothing was sent: the {field}'s type needs Auto and a schema.", 400)
    try:
        return schemas.FormField(ENCODINGS[encoding](text), remarks)
    except (ValueError, OverflowError) as error:
        raise ViewRefused(f"The {field} is not {encoding}: {error}.", 400) from None


def _like(recent: Sequence[FoundRecord], field: str) -> str:
    """Choose how to encode a number that the user typed as a record's key or value (`field`).

    Return "int32" or "int64" if all `recent` records have such an integer in that field, and
    otherwise "text".
    """
    given = [getattr(each, field).data for each in recent if getattr(each, field) is not None]
    kinds = {"text" if readable.integer(x) is None else f"int{8 * len(x)}" for x in given}
    return kinds.pop() if len(kinds) == 1 else "text"
