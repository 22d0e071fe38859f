"""Views that search a topic, tail it live, show single records, and download records."""

from collections.abc import AsyncGenerator, Iterable, Mapping
from contextlib import aclosing, suppress
from functools import partial
from typing import Final, NamedTuple
from weakref import WeakKeyDictionary

import trio
from starlette.responses import Response, StreamingResponse
from starlette.types import Send

from cli.records.encodings import json_value
from cli.records.filters import InvalidPattern, RecordFilter
from cli.servers.console.records import cursors, decoding, schemas
from cli.servers.console.records.chunks import FoundRecord, RecordField, SearchCriteria
from cli.servers.console.records.cursors import Cursor
from cli.servers.console.records.scan import RecordScan, ScanSpan
from cli.servers.console.routes import ConsoleRoutes, Data, ViewRefused
from cli.servers.console.views import forms
from cli.servers.console.views.topics import heading, id_of, leader_of, partitions_of
from cli.servers.console.visit import Visit
from cli.servers.web.logins import WebUser
from cli.terminal import exact_json
from partitions.clients.kafka import Client, ClientError, TopicPartition, delays, records
from partitions.clients.kafka.offsets import EARLIEST, LATEST, MAX_TIMESTAMP, Offset, list_offsets
from partitions.clients.kafka.ranges import TimeRange
from partitions.clients.tools.admin.connecting import told
from partitions.clients.tools.admin.queues.dead_letters import topic_of
from partitions.clients.tools.errors import Failed
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Codec
from raftlog.logs import get_logger

log = get_logger()

STARTS: Final = ("newest", "oldest", "offset", "time", "live")
FILTERS: Final = ("q", "key", "value", "header")
LIMIT: Final = 50
LIMIT_MAX: Final = 200
SEARCH_STEP_S: Final = 0.5
STEP_S: Final = 5.0
"""A request for a page of records without a filter may fetch for this many seconds. The limit is
generous, because stopping before all partitions are read shows records out of timestamp order."""
STEP_MAX_S: Final = 30.0
LISTED_CHARACTERS: Final = 2000
FEW_PARTITIONS: Final = 16
"""If a record search covers more partitions than this, it first asks ListOffsets for each one's
oldest or newest timestamp, so that it can skip partitions that have nothing for the current
page."""
OFFSETS_AGE_S: Final = 1.0
CANCELLED: Final = "cancelled"
CANCELLED_S: Final = 10.0
"""A partition's cancellations are cached this long, since there may be very many."""
HEADERS_SHOWN: Final = 500
HEADER_BYTES: Final = 1024
"""Each header is shown up to this size, or more if there are few: one may hold a stack trace."""
_UNDECODED: Final = "Records with a schema were only searched as they are stored"

routes = ConsoleRoutes()
_cursors: Final = WeakKeyDictionary[WebUser, dict[str, str]]()
"""Each user's search cursors that are too long for a URL."""


class RecordSearch:
    """A search's criteria, parsed from the URL, and the offsets of the topic's partitions."""

    def __init__(self, visit: Visit, topic: str) -> None:
        self.visit, self.topic = visit, topic
        self.start = forms.choice(visit, "start", STARTS)
        self.limit = visit.number("room", visit.number("limit", LIMIT, 1, LIMIT_MAX), 1, LIMIT_MAX)
        """How many records this request should find. If earlier requests of the search have partly
        filled the page, the query parameter `room` gives the number still missing."""
        self.given = _given_cursor(visit)
        self.began_ms = self.given.began_ms if self.given else visit.client.network.wall_ms()
        self.decoder = schemas.TopicDecoder(topic)
        self.conditions = forms.conditions(visit, "field")
        texts, regex = map(visit.text, FILTERS), visit.flag("regex")
        try:
            wanted = RecordFilter(*texts, fields=self.conditions, regex=regex, decode=self.decoder)
        except InvalidPattern as error:
            raise ViewRefused(str(error), 400) from None
        until = visit.text("until").strip()
        if until and self.start == "live":
            raise ViewRefused("A live tail has no end: leave the end time empty.", 400)
        since = visit.text("at").strip() if self.start == "time" else None
        times = TimeRange(
            None if since is None else forms.moment(visit, since, self.began_ms),
            forms.moment(visit, until, self.began_ms) if until else None,
        )
        if times.until_ms is not None and (times.since_ms or 0) > times.until_ms:
            raise ViewRefused("The start is after Until.", 400)
        self.wanted = SearchCriteria(
            wanted, visit.flag("aborted"), backward=self.start == "newest", times=times
        )
        self.failures: dict[int, ClientError] = {}
        self.firsts: dict[int, int] = {}
        self.stable: dict[int, int] = {}
        self.ends: dict[int, int] = {}

    async def look(self, only: str) -> None:
        """Look up the log start offset, the last stable offset and the end offset of the partitions
        to search.

        `only` is the number of a single partition as text, or empty for all partitions.
        """
        parts = await partitions_of(self.visit, self.topic)
        if not self.wanted.filter.is_empty or self.visit.flag("decode"):
            await self.decoder.connect(self.visit)
        if only:
            parts = [parts[forms.whole(only, "The partition", 0, len(parts) - 1)]]
        leaderless = ClientError.of(ErrorCode.LEADER_NOT_AVAILABLE, "it has no leader")
        self.failures = {x.partition_index: leaderless for x in parts if leader_of(x) is None}
        numbers = [each.partition_index for each in parts]
        self.firsts = _offsets(await self._at(numbers, EARLIEST))
        self.stable = _offsets(await self._at(numbers, LATEST, committed=True))
        self.ends = _offsets(await self._at(numbers, LATEST))

    async def _at(
        self, numbers: Iterable[int], time: int, *, committed: bool = False
    ) -> dict[int, Offset]:
        """Look up the offset for a timestamp in each of the partitions `numbers`.

        Partitions that are already in `failures` are skipped, and those that fail now are added to
        it.
        """
        asked = [number for number in numbers if number not in self.failures]
        found = await self._ask(asked, time, committed=committed)
        self.failures |= {n: said for n, said in found.items() if isinstance(said, ClientError)}
        return {number: said for number, said in found.items() if isinstance(said, Offset)}

    async def _ask(
        self, numbers: list[int], time: int, *, committed: bool = False
    ) -> dict[int, Offset | ClientError]:
        times = {TopicPartition(self.topic, number): time for number in numbers}
        found = await self.visit.shared(
            ("offsets", self.topic, time, committed, *numbers),
            partial(list_offsets, self.visit.client, times, committed=committed),
            OFFSETS_AGE_S,
        )
        return {topic_partition.partition: said for topic_partition, said in found.items()}

    def _end(self, number: int) -> int:
        return (self.ends if self.wanted.hidden else self.stable)[number]

    async def cursor(self) -> Cursor:
        """Return the range of offsets that the search still has to read in each partition.

        The ranges come from the query parameter `cursor`, if the search is being continued. Offsets
        that were deleted before the search reached them move to the result's `deleted`.
        """
        topic_id = await id_of(self.visit, self.topic)
        if self.given and self.given.topic_id != topic_id:
            text = "The topic was deleted and created again since this search. Search again."
            raise ViewRefused(text, 410)
        cursor = self.given or Cursor(0, {}, frozenset([*self.ends, *self.failures]))
        # Partitions without a span get their first one, failed partitions keep theirs for a later
        # step, and all other spans are clamped to the offsets that exist now.
        lows = await self._lows([number for number in self.ends if number in cursor.unknown])
        highs = await self._highs(list(lows))
        new = {number: ScanSpan(lows[number], high) for number, high in highs.items()}
        total = cursor.total + sum(span.size for span in new.values())
        wanted = dict(new)
        for number in sorted(self.ends.keys() - cursor.unknown):
            span = cursor.spans.get(number)
            if self.start == "live":  # a partition that is new to it is read from its start
                span = ScanSpan(min(span.low if span else 0, self.ends[number]), self._end(number))
            if span is not None:
                wanted[number] = span
        gone = {n: range(x.low, min(x.high, self.firsts[n])) for n, x in wanted.items()}
        spans = {
            n: ScanSpan(x.low + len(gone[n]), min(x.high, self._end(n)), x.window)
            for n, x in wanted.items()
        }
        return cursor._replace(
            total=total,
            spans=spans | {n: span for n, span in cursor.spans.items() if n in self.failures},
            unknown=cursor.unknown.intersection(self.failures),
            began_ms=self.began_ms,
            whole={**cursor.whole, **{n: (spans[n].low, spans[n].high) for n in new}},
            topic_id=topic_id,
            deleted=cursors.with_deleted(cursor.deleted, gone),
        )

    async def _lows(self, numbers: list[int]) -> dict[int, int]:
        at = self.visit.text("at").strip()
        if self.start == "live":
            return {number: self._end(number) for number in numbers}
        if (since_ms := self.wanted.times.since_ms) is not None:
            found = _offsets(await self._at(numbers, since_ms))
            return {number: offset for number, offset in found.items() if offset >= 0}
        if self.start == "offset":
            return dict.fromkeys(numbers, forms.whole(at, "The offset", 0, forms.OFFSET_MAX))
        return {number: self.firsts[number] for number in numbers}

    async def _highs(self, numbers: list[int]) -> dict[int, int]:
        """Return the offset at which the record search stops in each of the partitions `numbers`.

        Timestamps can be out of order, so the search reads to the partition's end even if the user
        gave an end time. It stops earlier only if the user also says how late a record can be, in
        the field `lateness`.
        """
        if not (lateness := self.visit.text("lateness").strip()):
            return {number: self._end(number) for number in numbers}
        stop_ms = self.wanted.times._replace(lateness_ms=forms.duration(lateness)).stop_ms
        if stop_ms is None:
            raise ViewRefused("To allow for late records, give an end time.", 400)
        found = _offsets(await self._at(numbers, stop_ms))
        return {n: self._end(n) if at < 0 else min(at, self._end(n)) for n, at in found.items()}

    def scan(
        self, spans: Mapping[int, ScanSpan], wanted: SearchCriteria, client: Client | None = None
    ) -> RecordScan:
        """Create a `RecordScan`, which searches the offset ranges `spans` for records that match
        `wanted`.

        Partitions whose offsets could not be looked up are left out. `client` defaults to the Kafka
        client of the request's user.
        """
        own = {number: span for number, span in spans.items() if number not in self.failures}
        return RecordScan(
            partial(fetch, client or self.visit.client, self.topic), wanted, own, self.stable
        )

    async def step(self, spans: Mapping[int, ScanSpan]) -> Step:
        """Search the offset ranges `spans` for the next page of matching records.

        The result is cached, so that a user's browser tabs that run the same search at the same
        position fetch only once.
        """
        asked = [*map(self.visit.text, (*FILTERS, "regex", "aborted")), self.wanted.times]
        key = ("step", self.topic, self.start, self.limit, *asked, *self.conditions, *spans.items())
        return await self.visit.shared(key, partial(self._step, spans))

    async def _step(self, spans: Mapping[int, ScanSpan]) -> Step:
        scan = self.scan(spans, self.wanted)
        numbers = [number for number, span in scan.spans.items() if span.size]
        times = {}
        if len(numbers) > FEW_PARTITIONS and self.start in ("newest", "oldest"):
            said = await self._ask(numbers, MAX_TIMESTAMP if self.wanted.backward else 0)
            times = {n: x.timestamp for n, x in said.items() if isinstance(x, Offset)}
        seconds = STEP_S if self.wanted.filter.is_empty else SEARCH_STEP_S
        with trio.move_on_after(STEP_MAX_S):
            return Step(await scan.step(self.limit, seconds, times), scan, self.decoder.failure)
        raise ViewRefused(
            f"One batch took more than {STEP_MAX_S:g} s to fetch and search. Is a broker slow, or "
            "would a simpler pattern do?",
            504,
        )


class Step(NamedTuple):
    """What one request of a search has found, and the scan that knows what is still unread."""

    found: list[FoundRecord]
    scan: RecordScan
    undecoded: Failed | None
    """The schema registry's error, if it kept records from being decoded for the filter."""


def _given_cursor(visit: Visit) -> Cursor | None:
    if not (text := visit.text("cursor")):
        return None
    if (cursor := cursors.decode(text, _cursors.get(visit.user, {}))) is None:
        raise ViewRefused("This search has expired. Start it again.", 410)
    return cursor


def _offsets(found: Mapping[int, Offset]) -> dict[int, int]:
    return {number: each.offset for number, each in found.items()}


async def fetch(
    client: Client, topic: str, number: int, offset: int, size: int, committed: bool
) -> wire.fetch.PartitionData:
    """Fetch from one partition. A scan gets this function with `client` and `topic` bound."""
    partition = TopicPartition(topic, number)
    return await records.fetch(client, partition, offset, max_bytes=size, committed=committed)


def _refuse_without_permission(topic: str, failures: Mapping[int, ClientError]) -> None:
    if any(each.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED for each in failures.values()):
        raise ViewRefused(f"You may not read the topic {topic}.", 403)


# --- lists


@routes.page("/topics/{topic}/records", "records.html")
async def listing(visit: Visit, topic: str) -> Data:
    """Show the next page of a search of the topic's records.

    The browser passes the result's `cursor` in its next request to continue the search. It is None
    when the search is complete.
    """
    about = await heading(visit, topic)
    with forms.beside_form(about):
        return {**about, **await _listing(visit, topic)}


async def _listing(visit: Visit, topic: str) -> Data:
    view = forms.choice(visit, "view", decoding.VIEWS)
    search = RecordSearch(visit, topic)
    await search.look(visit.text("partition").strip())
    cursor = await search.cursor()
    total, spans, unknown, whole = cursor.total, cursor.spans, cursor.unknown, cursor.whole
    is_live, passed = search.start == "live", 0
    if is_live and search.wanted.filter.is_empty:  # it stays live on a topic of any speed
        recent = {n: ScanSpan(max(x.low, x.high - search.limit), x.high) for n, x in spans.items()}
        passed, spans = sum(recent[n].low - spans[n].low for n in spans), recent
    found, scan, undecoded = await search.step(spans)
    failures = search.failures | scan.failures
    _refuse_without_permission(topic, failures)
    spans = {n: span for n, span in (spans | scan.spans).items() if span.size or is_live}
    if is_live:  # It covers what it has read so far.
        starts = search.firsts | {number: low for number, (low, _) in whole.items()}
        whole = {n: (starts[n], span.low) for n, span in spans.items() if n in starts}
    kept = _cursors.setdefault(visit.user, {})
    left = cursor._replace(spans=spans, whole=whole, found=cursor.found + len(found))
    skipped = _problems(scan.skipped)
    covered = {number: ScanSpan(*span) for number, span in whole.items()}
    to_download = left._replace(
        spans=covered, unknown=frozenset() if is_live else unknown, whole={}, deleted={}
    )
    return {
        "local_times": forms.local_times(visit, "until", *["at"] * (search.start == "time")),
        "download_cursor": cursors.encode(to_download, kept),
        "start": search.start,
        "limit": search.limit,
        "is_filtered": search.wanted.is_filtered,
        "conditions": search.conditions,
        "records": [
            await shown(visit, topic, each, view, LISTED_CHARACTERS)
            for each in await _with_cancellations(visit, topic, found)
        ],
        "found": left.found,
        "cursor": cursors.encode(left, kept) if spans or unknown or is_live else None,
        "offsets": total,
        "offsets_left": sum(span.size for span in spans.values()),
        "offsets_deleted": sum(each.size for each in cursor.deleted.values()),
        "deleted": [f"{each} of partition {n}" for n, each in sorted(cursor.deleted.items())],
        "offsets_passed_over": passed,
        "offsets_undecided": sum(end - search.stable[n] for n, end in search.ends.items()),
        "bytes_read": scan.bytes,
        "is_stalled": bool(failures) and all(n in failures for n in spans if spans[n].size),
        "problems": _problems({n: told(e) for n, e in failures.items()}) + skipped,
        "skipped": skipped,
        "undecoded": undecoded and f"{_UNDECODED}: {undecoded.reason.rstrip('.')}.",
    }


def _problems(reasons: Mapping[int, str]) -> list[str]:
    """Return one sentence for each distinct reason why partitions could not be read."""
    by_reason: dict[str, list[int]] = {}
    for number, reason in sorted(reasons.items()):
        by_reason.setdefault(reason, []).append(number)
    return [
        f"Records of partition {numbers[0]}"
        + (f" and {len(numbers) - 1:,} more" if len(numbers) > 1 else "")
        + f" are missing: {reason}."
        for reason, numbers in by_reason.items()
    ]


async def _with_cancellations(
    visit: Visit, topic: str, found: list[FoundRecord]
) -> list[FoundRecord]:
    """Mark the cancelled records of a delay topic. Brokers know them until they are due."""
    cancelled: set[tuple[int, int]] = set()
    with suppress(ClientError):  # The records are worth showing without the marks.
        if found and await schemas.final_topic(visit, topic) != topic:
            for number in {each.partition for each in found}:
                ask = partial(delays.cancelled, visit.client, topic, number)
                offsets = await visit.shared(("cancelled", topic, number), ask, CANCELLED_S)
                cancelled |= {(number, x.offset) for x in found if x.offset in offsets}
    return [
        each._replace(state=CANCELLED) if (each.partition, each.offset) in cancelled else each
        for each in found
    ]


async def shown(visit: Visit, topic: str, found: FoundRecord, view: str, characters: int) -> Data:
    """Format a record for a page, with its key and value truncated to `characters`."""
    topic = topic_of(schemas.headers_of(found)) or topic

    async def decoded(name: str, field: RecordField | None) -> Data | None:
        if field is None:
            return None
        header = schemas.header_of(found, name)
        text = await decoding.decode(visit, topic, name, field, view, header)
        integer = decoding.integer(field) if view == "auto" and text.kind == "hex" else None
        return text.within(characters)._asdict() | {"integer": integer}

    def short(field: RecordField) -> str:
        most = max(HEADER_BYTES, decoding.SHOWN_BYTES // found.header_count)
        text = decoding.plain(field, "text", most)
        if integer := decoding.integer(field):
            return f"{text.text} ({integer})"
        return f"{text.text}…" if text.is_cut else text.text

    await trio.lowlevel.checkpoint()
    return {
        "partition": found.partition,
        "offset": found.offset,
        "timestamp_ms": found.timestamp_ms,
        "state": found.state,
        "key": await decoded("key", found.key),
        "value": await decoded("value", found.value),
        "headers": [
            (short(name), None if value is None else short(value))
            for name, value in found.headers[:HEADERS_SHOWN]
        ],
        "header_count": found.header_count,
    }


# --- one record


async def _one(visit: Visit, topic: str, partition: str, offset: str) -> FoundRecord:
    at = forms.whole(offset, "The offset", 0, forms.OFFSET_MAX)
    if not partition:
        raise ViewRefused("The address of a record needs its partition.", 404)
    search = RecordSearch(visit, topic)
    await search.look(partition)
    for error in search.failures.values():
        raise error
    ((number, end),) = search.ends.items()
    span = ScanSpan(max(at, search.firsts[number]), min(at + 1, end))
    scan = search.scan({number: span}, SearchCriteria(RecordFilter(), hidden=True, whole=True))
    for found in await scan.step(1, STEP_S, {}):
        return found
    _refuse_without_permission(topic, scan.failures)
    for error in scan.failures.values():
        raise error
    why = "it is not written yet" if at >= end else "retention or compaction has removed it"
    text = f"Partition {number} of {topic} has no record at offset {at}"
    raise ViewRefused(f"{text}: {scan.skipped.get(number, why)}.", 404)


@routes.page("/topics/{topic}/records/{partition}/{offset}", "record.html")
async def record(visit: Visit, topic: str, partition: str, offset: str) -> Data:
    """Show one record, with the header fields of its batch."""
    view = forms.choice(visit, "view", decoding.VIEWS)
    found = await _one(visit, topic, partition, offset)
    (found,) = await _with_cancellations(visit, topic, [found])
    batch = found.batch
    return {
        "topic": topic,
        "record": await shown(visit, topic, found, view, 4 * decoding.SHOWN_BYTES),
        "batch": {
            "compression": Codec(batch.codec).name.lower(),
            "records": batch.records_count,
            "bytes": batch.size,
            "term": batch.leader_epoch,
            "producer_id": str(batch.producer_id) if batch.producer_id >= 0 else None,
            "transactional": batch.transactional,
            "timestamp_type": "LogAppendTime" if batch.append_time else "CreateTime",
        },
    }


@routes.raw("/topics/{topic}/records/{partition}/{offset}/{field}")
async def field(visit: Visit, topic: str, partition: str, offset: str, field: str) -> Response:
    """Download the exact bytes of a record's key or value, or the whole record as JSON."""
    found = await _one(visit, topic, partition, offset)
    name = f"{topic}-{found.partition}-{found.offset}"
    if field == "json":
        decoder = schemas.TopicDecoder(topic) if visit.flag("decode") else None
        if decoder is not None:
            await decoder.connect(visit)
        line = await trio.to_thread.run_sync(_lines, topic, [found], decoder)
        return Response(line, headers=attachment(f"{name}.json"))
    data = {"key": found.key, "value": found.value}.get(field)
    if data is None:
        raise ViewRefused(f"This record has no {field}.", 404)
    return Response(data.data, headers=attachment(f"{name}.{field}"))


def attachment(name: str) -> dict[str, str]:
    """Return the HTTP headers that make a browser save a response as a file, and never render
    it."""
    safe = "".join(x if x.isascii() and (x.isalnum() or x in "._-") else "_" for x in name[-200:])
    return {
        "content-type": "application/octet-stream",
        "content-disposition": f'attachment; filename="{safe}"',
    }


# --- downloads


@routes.raw("/topics/{topic}/download")
async def download(visit: Visit, topic: str) -> Response:
    """Download all matches of a search as JSON lines, untruncated, by partition and offset.

    With the `download_cursor` of a search's page as `cursor`, it has no record that came later.
    Each parameter `range`, such as `0:5-9`, limits the download to these offsets of a partition.
    With `decode`, records are decoded by their schemas.
    """
    search = RecordSearch(visit, topic)
    await search.look(visit.text("partition").strip())
    spans = (await search.cursor()).spans
    if ranges := dict(map(_range, visit.texts("range"))):
        spans = {
            number: ScanSpan(
                max(span.low, search.firsts[number]), min(span.high, search.ends[number])
            )
            for number, span in ranges.items()
            if number in search.ends
        }
    for number, error in search.failures.items():
        if not ranges or number in ranges:
            raise error
    for number, span in (ranges or (search.given.spans if search.given else {})).items():
        if span.size and span.low < search.firsts.get(number, 0):
            text = f"Records of partition {number} were deleted since this search. Search again."
            raise ViewRefused(text, 410)
    wanted = search.wanted._replace(whole=True, backward=False)
    scan = search.scan(spans, wanted, visit.account.writer)  # it outlasts elections
    decoder = search.decoder if visit.flag("decode") else None

    async def next_lines() -> bytes | None:
        if (found := await scan.next_records()) is None:
            return None
        text = await trio.to_thread.run_sync(_lines, topic, found, decoder)
        # Matches may be missing. Without a registry, though, the search has not decoded either.
        if search.decoder.failure is not None and visit.target.registry.named:
            raise search.decoder.failure
        return text

    first = await next_lines()  # a refusal can still be a page

    async def lines() -> AsyncGenerator[bytes]:
        text = first
        while text is not None:
            yield text
            text = await next_lines()

    return _Download(lines(), headers=attachment(f"{topic}.jsonl"))


class _Download(StreamingResponse):
    """A response that closes its generator, which Starlette leaves open after a disconnect."""

    body_iterator: AsyncGenerator[bytes]

    async def stream_response(self, send: Send) -> None:
        async with aclosing(self.body_iterator):
            try:
                await super().stream_response(send)
            except (ClientError, Failed) as error:
                # The response gets no last chunk, so the browser sees that it is incomplete.
                log.warning("a download is broken off", reason=str(error))


def _range(text: str) -> tuple[int, ScanSpan]:
    number, _, offsets = text.partition(":")
    first, _, last = offsets.partition("-")
    found = [
        forms.whole(x, "Each part of a range", 0, forms.OFFSET_MAX) for x in (number, first, last)
    ]
    return found[0], ScanSpan(found[1], found[2] + 1)


def _lines(topic: str, some: Iterable[FoundRecord], decoder: schemas.TopicDecoder | None) -> bytes:
    """Serialize records as `quorate consume --output json` does, which `quorate produce` can
    read."""

    def value(field: RecordField | None) -> object:
        return json_value(None if field is None else field.data)

    def decoded(found: FoundRecord, name: str, field: RecordField | None) -> Data:
        if decoder is None or field is None:
            return {}
        origin = topic_of(schemas.headers_of(found))
        own = decoder.decode(name, field.data, schemas.header_of(found, name), origin)
        if decoder.failure is not None:
            raise decoder.failure
        return {} if own is None else {name: own.value, f"{name}_schema": own.description}

    documents = (
        {
            "topic": topic,
            "partition": each.partition,
            "offset": each.offset,
            "timestamp_ms": each.timestamp_ms,
            "key": value(each.key),
            "value": value(each.value),
            "headers": [[value(name), value(data)] for name, data in each.headers],
            **decoded(each, "key", each.key),
            **decoded(each, "value", each.value),
            **({"state": each.state} if each.state else {}),
        }
        for each in some
    )
    lines = [exact_json.dumps(each) + "\n" for each in documents]
    return "".join(lines).encode(errors="backslashreplace")
