"""Views of the records that wait in delay topics, and of those that the target rejected.

A delay topic holds each record until it is due, and then delivers it to its target topic.
"""

import math
import re
from collections.abc import Sequence
from functools import partial
from typing import Final

import trio

from cli.servers.console import paging
from cli.servers.console.cache import FRESH_S
from cli.servers.console.records import decoding
from cli.servers.console.records.chunks import RecordField
from cli.servers.console.routes import ConsoleRoutes, Data, Done, ViewRefused, url
from cli.servers.console.views import forms
from cli.servers.console.views.sending import SoughtKey, sought_key
from cli.servers.console.views.topics import heading, id_of, partitions_of, require_same_topic
from cli.servers.console.visit import Visit
from partitions.clients.kafka import ClientError
from partitions.clients.kafka.delays import cancel as cancel_offsets
from partitions.clients.kafka.delays import cancelled
from partitions.clients.tools.admin import delays, refused_records
from partitions.clients.tools.registry_client.serdes import HEADERS
from partitions.clients.tools.words import counted
from partitions.protocol.errors import ErrorCode

DELAY_TOPICS_S: Final = 5.0
"""The list of delay topics is cached this long, since it needs the settings of all topics."""
KEY_SEARCH_S: Final = 20.0
"""A search for a key may have to read all waiting records, and gives up after this time."""
KEY_AGE_S: Final = 10.0
"""Its result is cached this long."""
KEY_ENCODED_S: Final = 60.0
"""The encodings of a key are cached this long, since finding its schema reads records."""
REFUSED_LISTED: Final = 50
RETRIED_MAX: Final = 10_000
"""The form *Retry all* names each of its records, and at most this many."""
SHOWN_BYTES: Final = 1024
_Place = tuple[str, int, int]
"""A delay topic, a partition and an offset."""

routes = ConsoleRoutes()


async def all_delay_topics(visit: Visit) -> list[delays.DelayTopic]:
    """Return the delay topics whose settings the user may read."""
    return (await _search(visit)).found


async def _search(visit: Visit) -> delays.DelayTopicSearch:
    return await visit.shared(("rooms",), partial(delays.search, visit.client), DELAY_TOPICS_S)


@routes.page("/topics/{topic}/delayed", "topic_delayed.html")
async def delayed(visit: Visit, topic: str) -> Data:
    """Show the delay topics of a topic, with the records that are due next and the rejected
    ones. The result's `next` is the parameter `after` of the next page."""
    about = await heading(visit, topic)
    delay_topics, totals, keeping = [], [], []
    found = delays.belonging_to(await all_delay_topics(visit), topic)
    for delay_topic in found:
        rows = await visit.shared(
            ("delays", delay_topic), partial(delays.states, visit.client, delay_topic)
        )
        totals.append(delays.totals(rows))
        delay_topics.append(
            {"delay_topic": delay_topic.name, "target": delay_topic.target, **totals[-1]}
        )
        keeping += [(delay_topic.name, row["partition"]) for row in rows if row["refused"]]
    sought, after = await _sought(visit, found), _after(visit)
    keys = frozenset(key for each in sought for key in each.keys.values()) or None
    records, may_read = await visit.shared(
        ("waiting", keys, after, *found),
        partial(_next, visit, found, keys, after),
        KEY_AGE_S if keys else FRESH_S,
    )
    page = records[: paging.ROWS]
    refused = await visit.shared(("refused", *keeping), partial(_kept, visit, keeping, may_read))
    return {
        **about,
        "topic_ids": {each.name: await id_of(visit, each.name) for each in found},
        "rooms": delay_topics,
        "missing": [gap] if (gap := (await _search(visit)).gap) else [],
        "totals": delays.totals(totals),
        "records": page,
        "key_encodings": list(dict.fromkeys(name for each in sought for name in each.keys)),
        "key_problem": next((each.problem for each in sought if each.problem), None),
        "next": _place(page[-1]) if len(records) > len(page) else None,
        "may_read": may_read,
        "refused": refused,
        "to_retry": await visit.shared(("to retry", *keeping), partial(_to_retry, visit, keeping)),
    }


async def _sought(visit: Visit, found: list[delays.DelayTopic]) -> list[SoughtKey]:
    """Encode the key of the search field for each delay topic, if there is a key."""
    if not visit.text("key"):
        return []
    typed = ("key", *map(visit.text, ("key", "key_encoding", "key_type")))
    return [
        await visit.shared((*typed, x.name), partial(sought_key, visit, x.name), KEY_ENCODED_S)
        for x in found
    ]


def _place(row: Data) -> str:
    return "{due_ms}:{delay_topic}:{partition}:{offset}".format_map(row)


def _after(visit: Visit) -> delays.DuePlace | None:
    if not (text := visit.text("after")):
        return None
    if not (found := re.fullmatch(r"([0-9]{1,18}):([^:]+):([0-9]{1,9}):([0-9]{1,18})", text)):
        raise ViewRefused("This address names no place in the list of waiting records.", 400)
    return int(found[1]), found[2], int(found[3]), int(found[4])


async def _next(
    visit: Visit,
    delay_topics: list[delays.DelayTopic],
    keys: frozenset[bytes] | None,
    after: delays.DuePlace | None,
) -> tuple[list[Data], bool]:
    """Return a page of waiting records and the one after it, and whether the user may read them."""
    partitions = delays.partitions_in(delay_topics)
    try:
        with trio.fail_after(KEY_SEARCH_S if keys else math.inf):
            found = await delays.next_due(visit.client, partitions, paging.ROWS + 1, keys, after)
    except trio.TooSlowError:
        text = "Too many records wait to search them here: use `quorate delay list --key`."
        raise ViewRefused(text, 504) from None
    except ClientError as error:
        if error.code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise
        return [], False
    return [await _row(visit, record) for record in found], True


async def _kept(visit: Visit, partitions: list[tuple[str, int]], may_read: bool) -> list[Data]:
    found = await refused_records.listed(
        visit.client, partitions, REFUSED_LISTED, with_contents=may_read
    )
    return [
        {**await _row(visit, record), "reason": reason, "stored_at": stored_at}
        for record, reason, stored_at in found
    ]


async def _to_retry(visit: Visit, partitions: list[tuple[str, int]]) -> list[_Place]:
    """Return the places of refused records, ordered by their due times."""
    found = await refused_records.listed(visit.client, partitions, RETRIED_MAX, with_contents=False)
    records = sorted((each.record for each in found), key=lambda each: each.due_ms)
    return [(each.delay_topic, each.partition, each.offset) for each in records]


async def _row(visit: Visit, record: delays.DelayedRecord) -> Data:
    return {
        "delay_topic": record.delay_topic,
        "partition": record.partition,
        "offset": record.offset,
        "due_ms": record.due_ms,
        "key": await _shown(visit, record, "key"),
        "value": await _shown(visit, record, "value"),
    }


async def _shown(visit: Visit, record: delays.DelayedRecord, field: str) -> Data | None:
    data = record.key if field == "key" else record.value
    if data is None:
        return None
    header = dict(record.headers).get(HEADERS[field].encode())
    whole = RecordField(data, len(data))
    shown = await decoding.decode(visit, record.delay_topic, field, whole, "auto", header)
    integer = decoding.integer(whole) if shown.kind == "hex" else None
    return shown.within(SHOWN_BYTES)._asdict() | {"integer": integer}


@routes.action("/topics/{topic}/delayed/cancel", confirm="offset")
async def cancel(visit: Visit, topic: str) -> Done:
    """Cancel the delivery of the record that the form names, which is waiting in a delay topic.

    `topic` only determines the page to which the browser is redirected afterwards.
    """
    delay_topic, partition, offset = await _named_record(visit)
    earlier = await forms.former(cancelled(visit.client, delay_topic, partition))
    if not await cancel_offsets(visit.client, delay_topic, partition, [offset]):
        raise ViewRefused(
            f"It is too late: the record at offset {offset} is no longer waiting.", 409
        )
    text = "The record is cancelled, and never arrives."
    if offset in (earlier or ()):
        text = "Nothing was changed: the record was already cancelled."
    return Done(text, url("/topics/{}/delayed", topic))


@routes.action("/topics/{topic}/delayed/retry")
async def retry(visit: Visit, topic: str) -> Done:
    """Retry the delivery of one delayed record that the target topic has rejected."""
    delay_topic, partition, offset = await _named_record(visit)
    return _retried(
        await refused_records.retry(visit.client, delay_topic, partition, [offset]), topic
    )


@routes.action("/topics/{topic}/delayed/retry-all")
async def retry_all(visit: Visit, topic: str) -> Done:
    """Retry the delivery of the records that had been rejected when the page was shown."""
    shown: dict[tuple[str, int], list[int]] = {}
    for delay_topic, partition, offset in forms.carried(visit, "records", list[_Place]):
        shown.setdefault((delay_topic, partition), []).append(offset)
    for delay_topic in {name for name, _ in shown}:
        await require_same_topic(visit, delay_topic)
    rows = []
    for (delay_topic, partition), offsets in shown.items():
        rows += await refused_records.retry(visit.client, delay_topic, partition, offsets)
    return _retried(rows, topic)


def _retried(rows: Sequence[Data], topic: str) -> Done:
    delivered = sum(row["outcome"] == refused_records.DELIVERED for row in rows)
    said = f"Delivered {delivered} of {counted(len(rows), 'record')}."
    if reasons := [row["reason"] for row in rows if row["reason"]]:
        raise ViewRefused(
            f"{said} The delay topic keeps {len(reasons)} that the target topic "
            f"refused again: {reasons[0]}.",
            409,
        )
    if not delivered:
        raise ViewRefused(
            "No such record is kept among the delay topic's refused records: it was retried or "
            "dropped before.",
            409,
        )
    return Done(said, url("/topics/{}/delayed", topic))


@routes.action("/topics/{topic}/delayed/drop", confirm="offset")
async def drop(visit: Visit, topic: str) -> Done:
    """Discard one rejected record, so that it is never delivered."""
    delay_topic, partition, offset = await _named_record(visit)
    (row,) = await refused_records.drop(visit.client, delay_topic, partition, [offset])
    if row["outcome"] != refused_records.DROPPED:
        raise ViewRefused(f"The record at offset {offset} is no longer kept.", 409)
    return Done("The record is dropped, and never arrives.", url("/topics/{}/delayed", topic))


async def _named_record(visit: Visit) -> tuple[str, int, int]:
    """Return the delay topic, the partition and the offset in the form."""
    delay_topic, offset = visit.text("delay_topic"), visit.number("offset", -1)
    await require_same_topic(visit, delay_topic)
    partition = visit.number("partition", -1, high=len(await partitions_of(visit, delay_topic)) - 1)
    if min(partition, offset) < 0:
        raise ViewRefused("Give the partition and the offset of the record.", 400)
    return delay_topic, partition, offset
