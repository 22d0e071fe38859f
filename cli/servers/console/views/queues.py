"""Queues: what waits, what is locked, and the dead letters, which can be sent again."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from itertools import count
from typing import Final

import trio

from cli.errors import Failed
from cli.kafka.connecting import told
from cli.kafka.groups import LOCKED
from cli.kafka.queues import letters
from cli.kafka.queues.stats import PREFIX, among, stats
from cli.records.filters import Filter
from cli.servers.console.paging import ordered
from cli.servers.console.records import sending
from cli.servers.console.records.chunks import Field, Found, Wanted
from cli.servers.console.records.scan import Span
from cli.servers.console.routes import Data, Done, Refused, Routes, url
from cli.servers.console.views import forms, records
from cli.servers.console.views.delays import all_rooms
from cli.servers.console.views.groups import share_counts
from cli.servers.console.views.topics import partitions_of
from cli.servers.console.visit import Visit
from metadata.input.text import printable
from partitions.client import ClientError, TopicPartition, results, topics
from partitions.records import Record

PER_PAGE: Final = 20
"""Each queue takes a dozen requests."""
SORTED_MAX: Final = 200
"""Queues that can be sorted by their numbers, for which all of them are asked."""
SORTED_S: Final = 10.0
"""How long their numbers are kept then."""
NUMBERS: Final = ("waiting", "locked", "backoff", "delayed", "overdue", "done", "dead", "workers")
COUNTED_BYTES: Final = 4 * 1024 * 1024
"""What the page of a queue reads to count messages. The list counts offsets."""
REPLAY_S: Final = 20.0
BATCH_RECORDS: Final = 50
"""Workers read a whole batch to get one message of it."""
BATCH_BYTES: Final = 64 * 1024

routes = Routes()


async def _names(visit: Visit) -> list[str]:
    return among({each.name or "" for each in (await visit.metadata()).topics})


async def _stats(visit: Visit, name: str, counted_bytes: int) -> Data:
    """`waiting` are the open messages that no worker has, and that are not in backoff."""
    row = await visit.shared(
        ("queue", name, counted_bytes),
        partial(
            stats,
            *(visit.client, name),
            has_letters=True,
            rooms=await all_rooms(visit),
            with_locks=False,
            counted_bytes=counted_bytes,
        ),
    )
    locked = row["locked"]
    if locked is None and (counts := await share_counts(visit, name)):
        locked = min(row["open"], sum(each.get(LOCKED, 0) for each in counts.values()))
    backoff, free = row["backoff"], row["open"] - (locked or 0)
    if backoff is None and (pausing := await _in_backoff(visit, name)):
        backoff = min(free, sum(pausing))
    counted = {"locked": locked, "backoff": backoff, "waiting": free - (backoff or 0)}
    return {**row} | counted | {"problem": None}


async def _in_backoff(visit: Visit, name: str) -> list[int]:
    """For each partition whose leader tells it."""
    return [
        int(value)
        for samples in (await visit.metrics()).values()
        for metric, labels, value in samples
        if metric == "quorate_share_group_backoff_records" and labels["group"] == name
    ]


@routes.page("/queues", "queues.html")
async def listing(visit: Visit) -> Data:
    """The topics that have a topic for dead letters."""

    async def row(name: str) -> Data:
        try:
            return await _stats(visit, name, 0)
        except (ClientError, Failed) as error:
            reason = told(error) if isinstance(error, ClientError) else error.reason
            return {"queue": name, "problem": reason}

    async def rows(some: list[str]) -> list[Data]:
        found: list[Data] = []
        for at in range(0, len(some), PER_PAGE):
            asked = {name: row(name) for name in some[at : at + PER_PAGE]}
            found += results(await visit.client.gather(asked)).values()
        return found

    names = forms.searched(visit, await _names(visit), str)
    if visit.sorts_by(*NUMBERS):
        if len(names) > SORTED_MAX:
            raise Refused(f"More than {SORTED_MAX} queues cannot be sorted by this.", 400)
        everything = await visit.shared(("queues", *names), partial(rows, names), SORTED_S)
        return {"queues": visit.paged(everything, PER_PAGE)}
    page = visit.paged([{"queue": name} for name in names], PER_PAGE)
    return {"queues": forms.with_rows(page, await rows([each["queue"] for each in page.rows]))}


async def _letters(visit: Visit, queue: str) -> tuple[records.Search, dict[int, Span]]:
    if queue not in await _names(visit):
        raise Refused(f"There is no queue {queue}.", 404)
    search = records.Search(visit, PREFIX + queue)
    await search.look("")
    for error in search.failures.values():
        raise error
    return search, {n: Span(search.firsts[n], search.stable[n]) for n in search.ends}


@routes.page("/queues/{queue}", "queue.html")
async def one(visit: Visit, queue: str) -> Data:
    """A queue with its newest dead letters."""
    search, spans = await _letters(visit, queue)
    found, scan, _ = await search.step(spans)
    rows = []
    for each in found:
        origin = letters.origin(_headers(each))
        rows.append(
            {
                **await records.shown(visit, PREFIX + queue, each, "auto", 200),
                "reason": printable(origin.reason),
                "message": f"{printable(origin.partition)}:{printable(origin.offset)}",
                "has_copy": origin.has_copy,
            }
        )
    return {
        "queue": await _stats(visit, queue, COUNTED_BYTES),
        "dead_letter_topic": PREFIX + queue,
        "dead_letters": ordered(rows, visit.text("sort")),
        "problems": [told(error) for error in scan.failures.values()][:1],
        "lag": await visit.lag_plot(queue),
    }


@routes.action("/queues/{queue}/replay", confirm="queue")
async def replay(visit: Visit, queue: str) -> Done:
    """Copy first, then delete: if this fails in between, messages are delivered twice, not lost."""
    search, spans = await _letters(visit, queue)
    size, turns = len(await partitions_of(visit, queue)), count()
    scan = search.scan(spans, Wanted(Filter(), whole=True))
    sent, missing, deadline = 0, 0, trio.current_time() + REPLAY_S
    while (found := await scan.next_records()) is not None:
        copies = [each for each in found if letters.origin(_headers(each)).has_copy]
        for number, batch in _batches(copies, size, next(turns)):
            await sending.send(visit.client, TopicPartition(queue, number), batch, twice_ok=True)
        if found:
            copied = TopicPartition(PREFIX + queue, found[-1].partition)
            results(await topics.trim(visit.client, {copied: found[-1].offset + 1}))
        sent, missing = sent + len(copies), missing + len(found) - len(copies)
        if trio.current_time() > deadline:
            break
    text = f"{sent:,} dead letter{' is' if sent == 1 else 's are'} in the queue again."
    if missing:
        text += f" {missing:,} had no copy of their message, which stays in the topic {queue}."
    if any(span.size for span in scan.spans.values()):
        text += " More are left: replay again."
    return Done(text, url("/queues/{}", queue))


def _data(field: Field | None) -> bytes | None:
    return None if field is None else field.data


def _headers(found: Found) -> list[tuple[str, bytes | None]]:
    return [(name.data.decode(errors="surrogateescape"), _data(v)) for name, v in found.headers]


def _batches(some: Iterable[Found], size: int, turn: int) -> Iterator[tuple[int, list[Record]]]:
    """Batches with their partitions, of which there are `size`. Keys go where `quorate queue send`
    puts them."""
    waiting: dict[int, list[Record]] = {}
    sizes: dict[int, int] = {}
    for index, each in enumerate(some):
        key, value = _data(each.key), _data(each.value)
        headers = tuple(letters.own_headers(_headers(each)))
        spread = sending.PARTITIONERS["crc32"](key) if key else turn + index // BATCH_RECORDS
        number = spread % size
        own = len(key or b"") + len(value or b"") + sum(len(n) + len(v or b"") for n, v in headers)
        batch = waiting.get(number, [])
        if batch and (len(batch) == BATCH_RECORDS or sizes[number] + own > BATCH_BYTES):
            yield number, waiting.pop(number)
            del sizes[number]
        waiting.setdefault(number, []).append(Record(key=key, value=value, headers=headers))
        sizes[number] = sizes.get(number, 0) + own
    yield from waiting.items()
