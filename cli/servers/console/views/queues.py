"""Views that show the waiting and locked messages of queues, and replay their dead letters."""

from contextlib import suppress
from functools import partial
from typing import Final
from weakref import WeakKeyDictionary

import trio

from cli.servers.console.paging import ordered
from cli.servers.console.records.chunks import FoundRecord
from cli.servers.console.records.scan import ScanSpan
from cli.servers.console.records.schemas import headers_of
from cli.servers.console.routes import ConsoleRoutes, Data, Done, ViewRefused, url
from cli.servers.console.views import forms, records
from cli.servers.console.views.delays import all_delay_topics
from cli.servers.console.views.groups import share_counts
from cli.servers.console.views.topics import id_of
from cli.servers.console.visit import Visit
from cli.servers.web.logins import WebUser
from metadata.input.text import printable
from partitions.clients.kafka import ClientError, TopicPartition, results
from partitions.clients.tools.admin.connecting import told
from partitions.clients.tools.admin.queues import dead_letters
from partitions.clients.tools.admin.queues.journal import unsent_dead_letters
from partitions.clients.tools.admin.queues.lookup import (
    ShareQueue,
    all_queues,
    gaps,
    hides_settings,
)
from partitions.clients.tools.admin.queues.progress import CountedRanges
from partitions.clients.tools.admin.queues.readers import Readers, readers_of
from partitions.clients.tools.admin.queues.replay import (
    Replay,
    ReplayOutcome,
    Stayed,
    require_dead_letter_topic,
)
from partitions.clients.tools.admin.queues.stats import stats
from partitions.clients.tools.admin.share_counts import LOCKED
from partitions.clients.tools.admin.topic_partitions import require_not_hidden
from partitions.clients.tools.errors import Denied, Failed
from partitions.protocol.records.unsent import Unsent

PER_PAGE: Final = 20
"""The list of queues shows only this many per page, because each queue takes about a dozen requests
to the brokers."""
SORTED_MAX: Final = 200
"""Sorting by a count queries every queue, so it is refused for more queues than this."""
SORTED_S: Final = 10.0
"""Sorting the list of queues by a message count needs the counts of all queues. They are cached for
this many seconds."""
GAPS_S: Final = 60.0
"""What is hidden from a user is cached for this many seconds, since brokers log each refusal."""
NUMBERS: Final = (
    *("waiting", "locked", "backoff", "delayed", "overdue"),
    *("done", "expired", "dead", "workers", "age_s"),
)
COUNTED_BYTES: Final = 4 * 1024 * 1024
"""A queue's detail page reads up to this many bytes of its topic to count the messages exactly. The
list of all queues estimates the counts from offsets instead."""
COUNTED_S: Final = 300.0
"""Messages that were counted are read again after this time, since compaction may remove some."""
DEAD_LETTERS_S: Final = 60.0
"""The newest dead letters are read again after this time, or when their offsets change."""
READERS_S: Final = 30.0
"""Finding a topic's other readers takes the offsets of all groups, so they are cached."""
READERS_WAIT_S: Final = 5.0
REPLAY_S: Final = 20.0
STEPS_MAX: Final = 20
"""A queue's page reads its dead-letter topic at most this many times to find messages that have not
been replayed, which may be scattered between replayed ones."""

routes = ConsoleRoutes()
_stayed: Final = WeakKeyDictionary[WebUser, dict[str, list[Stayed]]]()
"""What each user's last replay could not send, by dead-letter topic."""
_running: Final = WeakKeyDictionary[WebUser, dict[str, ReplayOutcome]]()
"""The progress of each user's running replays, by dead-letter topic."""


async def _queues(visit: Visit) -> dict[str, ShareQueue]:
    topics = {each.name or "" for each in (await visit.metadata()).topics}
    found = await visit.shared("all queues", partial(all_queues, visit.client, topics))
    return {each.name: each for each in found}


async def _queue(visit: Visit, name: str) -> ShareQueue:
    if (queue := (await _queues(visit)).get(name)) is None:
        topic, _, group = name.partition(":")
        await require_not_hidden(visit.client, [topic])
        if await hides_settings(visit.client, group or topic):
            raise Denied(
                f"to tell whether the topic {topic} is a queue, you need the permission "
                f"DESCRIBE_CONFIGS on a share group called {group or topic}"
            )
        raise ViewRefused(f"There is no queue {name}.", 404)
    return queue


async def _stats(visit: Visit, queue: ShareQueue, counted_bytes: int) -> Data:
    """Return the number of a queue's messages in each state.

    `waiting` counts the unfinished messages that are neither acquired by a consumer nor in a retry
    backoff. Up to `counted_bytes` of the topic are read to count exactly.
    """
    known = await _counted_ranges(visit, queue) if counted_bytes else None
    row = await visit.shared(
        ("queue", queue, counted_bytes),
        partial(
            stats,
            *(visit.client, queue),
            delay_topics=await all_delay_topics(visit),
            counted_bytes=counted_bytes,
            known=known,
        ),
    )
    locked = row["locked"]
    if locked is None and (counts := await share_counts(visit, queue.group)):
        own = [each for partition, each in counts.items() if partition.topic == queue.topic]
        locked = min(row["open"], sum(each.get(LOCKED, 0) for each in own))
    backoff, free = row["backoff"], row["open"] - (locked or 0)
    if backoff is None and (pausing := await _in_backoff(visit, queue)):
        backoff = min(free, sum(pausing))
    counted = {"locked": locked, "backoff": backoff, "waiting": free - (backoff or 0)}
    others = [each.name for each in await _sharing(visit, queue) if each != queue]
    return {**row} | counted | {"shares_dead_letters_with": others, "problem": None}


async def _counted_ranges(visit: Visit, queue: ShareQueue) -> CountedRanges:
    async def create() -> CountedRanges:
        return {}

    ids = [await id_of(visit, name) for name in (queue.topic, queue.dead_letter_topic) if name]
    return await visit.shared(("counted", queue, *ids), create, COUNTED_S)


async def _sharing(visit: Visit, queue: ShareQueue) -> list[ShareQueue]:
    """Return all queues with this one's dead-letter topic. They count and replay it together."""
    queues = (await _queues(visit)).values() if queue.dead_letter_topic else ()
    return [each for each in queues if each.dead_letter_topic == queue.dead_letter_topic]


async def _destinations(visit: Visit, queue: ShareQueue) -> list[str]:
    return sorted({each.topic for each in await _sharing(visit, queue)})


async def _in_backoff(visit: Visit, queue: ShareQueue) -> list[int]:
    """Return the number of messages in backoff, for each partition whose leader reports it."""
    return [
        int(value)
        for samples in (await visit.metrics()).values()
        for metric, labels, value in samples
        if metric == "quorate_share_group_backoff_records"
        and (labels["group"], labels["topic"]) == (queue.group, queue.topic)
    ]


@routes.page("/queues", "queues.html")
async def listing(visit: Visit) -> Data:
    """List the queues, which are the topics consumed by a share group with a dead-letter topic."""
    queues = await _queues(visit)

    async def row(name: str) -> Data:
        try:
            return await _stats(visit, queues[name], 0)
        except (ClientError, Failed) as error:
            reason = told(error) if isinstance(error, ClientError) else error.reason
            return {"queue": name, "problem": reason}

    async def rows(some: list[str]) -> list[Data]:
        found: list[Data] = []
        for at in range(0, len(some), PER_PAGE):
            asked = {name: row(name) for name in some[at : at + PER_PAGE]}
            found += results(await visit.client.gather(asked)).values()
        return found

    names = forms.searched(visit, list(queues), str)
    topics = {each.name or "" for each in (await visit.metadata()).topics}
    find_gaps = partial(gaps, visit.client, [*queues.values()], topics)
    missing = {"missing": await visit.shared("gaps of queues", find_gaps, GAPS_S)}
    if visit.sorts_by(*NUMBERS):
        if len(names) > SORTED_MAX:
            raise ViewRefused(
                f"More than {SORTED_MAX} queues cannot be sorted by this column. Search for fewer.",
                400,
            )
        everything = await visit.shared(("queues", *names), partial(rows, names), SORTED_S)
        return {"queues": visit.paged(everything, PER_PAGE)} | missing
    page = visit.paged([{"queue": name} for name in names], PER_PAGE)
    shown = await rows([each["queue"] for each in page.rows])
    return {"queues": forms.with_rows(page, shown)} | missing


async def _dead_letters(
    visit: Visit, topic: str, known: dict[TopicPartition, Unsent]
) -> tuple[list[Data], list[str]]:
    """Return the newest messages of a dead-letter topic that have not been replayed, and a list
    with the error message if a fetch failed."""
    spans = [(at, *each.spans()) for at, each in known.items()]
    key = ("dead letters", await id_of(visit, topic), *spans)
    read = partial(_read_dead_letters, visit, topic, known)
    rows, problems = await visit.shared(key, read, DEAD_LETTERS_S)
    return await visit.shared((*key, "after a failure"), read) if problems else (rows, problems)


async def _read_dead_letters(
    visit: Visit, topic: str, known: dict[TopicPartition, Unsent]
) -> tuple[list[Data], list[str]]:
    search = records.RecordSearch(visit, topic)
    await search.look("")
    for error in search.failures.values():
        raise error
    left = {at.partition: [x for x in each.spans() if x] for at, each in known.items()}
    rows: list[Data] = []
    for _ in range(STEPS_MAX):
        newest = {n: spans.pop() for n, spans in left.items() if spans and n in search.ends}
        if not newest or len(rows) >= PER_PAGE:
            break
        found, scan, _ = await search.step(
            {n: ScanSpan(x.start, x.stop) for n, x in newest.items()}
        )
        rows += [await _shown(visit, topic, each) for each in found]
        for error in scan.failures.values():
            return rows, [told(error)]
    return rows, []


async def _shown(visit: Visit, topic: str, dead_letter: FoundRecord) -> Data:
    headers = headers_of(dead_letter)
    origin = dead_letters.origin(headers)
    return {
        **await records.shown(visit, topic, dead_letter, "auto", 200),
        "reason": printable(origin.reason),
        "topic": dead_letters.topic_of(headers),
        "message": f"{printable(origin.partition)}:{printable(origin.offset)}",
        "has_copy": origin.has_copy,
    }


async def _other_readers(visit: Visit, queue: ShareQueue) -> list[str] | None:
    """Return the groups that a replay could give a message again, or None if they are unknown."""
    sharing, queues = await _sharing(visit, queue), (await _queues(visit)).values()
    topics = sorted({each.topic for each in sharing})

    async def find() -> Readers | None:
        with trio.move_on_after(READERS_WAIT_S), suppress(ClientError):
            return await readers_of(visit.client, topics, queues)
        return None

    if (readers := await visit.shared(("readers", *topics), find, READERS_S)) is None:
        return None
    return sorted({name for each in sharing for name in readers.groups[each.topic] - {each.group}})


@routes.page("/queues/{queue}", "queue.html")
async def one(visit: Visit, queue: str) -> Data:
    """Show one queue with its newest dead letters."""
    found = await _queue(visit, queue)
    rows: list[Data] = []
    others: list[str] | None = []
    problems, to_replay = ["their topic is missing, or hidden from you"], None
    if topic := found.dead_letter_topic:
        find = partial(unsent_dead_letters, visit.client, topic)
        known = await visit.shared(("unsent", topic), find)
        rows, problems = await _dead_letters(visit, topic, known)
        ends = {at.partition: each.end for at, each in known.items()}
        to_replay = {"topic_id": await id_of(visit, topic), "ends": ends}
        others = await _other_readers(visit, found) if rows else []
    stayed = _stayed.get(visit.user, {}).get(found.dead_letter_topic or "", [])
    reasons = {(each.partition, each.offset): each.reason for each in stayed}
    running = _running.get(visit.user, {}).get(found.dead_letter_topic or "")
    rows = [{**x, "stayed": reasons.pop((x["partition"], x["offset"]), None)} for x in rows]
    return {
        "queue": await _stats(visit, found, COUNTED_BYTES),
        "dead_letter_topic": found.dead_letter_topic,
        "destinations": await _destinations(visit, found),
        "older_stayed": list(dict.fromkeys(reasons.values())),
        "dead_letters": ordered(rows, visit.text("sort")),
        "to_replay": to_replay,
        "replayed": running.destinations.total() if running else None,
        "other_readers": others,
        "problems": problems,
        "lag": await visit.lag_plot(found.group, found.topic),
    }


@routes.action("/queues/{queue}/replay", confirm="queue")
async def replay(visit: Visit, queue: str) -> Done:
    """Replay the dead letters that a queue had when its page was shown, for about `REPLAY_S` at
    most."""
    deadline = trio.current_time() + REPLAY_S

    def has_time(outcome: ReplayOutcome) -> bool:
        return trio.current_time() < deadline

    visit.account.forget()
    found = await _queue(visit, queue)
    topic = require_dead_letter_topic(found)
    change = f"the dead-letter topic of {queue} was changed, or deleted and created again"
    forms.require_shown(visit, await id_of(visit, topic), change)
    ends = forms.carried(visit, "ends", dict[int, int])
    may_repeat: list[str] | None = []
    if visit.flag("accept_repeats"):  # It only covers the groups that the page has named.
        may_repeat = forms.carried(visit, "other_readers", list[str]) or None
    sending = Replay(visit.client, found, ends=ends, may_repeat=may_repeat, goes_on=has_time)
    running = _running.setdefault(visit.user, {})
    running[topic] = sending.outcome
    try:
        outcome = await sending.run()
    finally:
        running.pop(topic, None)
    _stayed.setdefault(visit.user, {})[topic] = outcome.reasons
    sentences = list(outcome.sentences(named=3))
    if not outcome.is_complete:
        sentences.append(
            "more are left: replay again, or use `quorate queue dead-letters --replay`"
        )
    text = " ".join(f"{each[0].upper()}{each[1:]}." for each in sentences)
    if not outcome.destinations:
        text = text or "These dead letters have already been replayed or deleted."
        raise ViewRefused(f"Nothing was sent. {text}", 409)
    return Done(text, url("/queues/{}", queue))
