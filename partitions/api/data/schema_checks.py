"""Refuses records that name no schema of their topic (`confluent.value.schema.validation`).

A record names its schema by a zero byte and an id in front of its key or value, or by an id or a
guid in a header. A batch whose schemas are all known here is appended at once. Any other waits for
a look-up, and so do the later batches of its connection and partition, which keep their order.

What is known is looked up again while it is in use, so that a deletion takes effect. If that fails,
it still passes, and what is unknown gets an error on which producers try again.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from itertools import compress, islice
from typing import Final, NamedTuple, Protocol
from uuid import UUID

from metadata.cluster.image import Topic
from metadata.settings import TopicConfig
from metadata.settings.schemas import RECORD_NAME, TOPIC_NAME
from partitions.api.data.record_checks import RecordChecks, Starts
from partitions.errors import ErrorCode, KafkaError
from partitions.records import iter_records
from raftlog.boundary import boundary_of
from raftlog.seams import Reactor

REFRESH_US: Final = 10_000_000
"""A known schema is looked up again after this time, while its batches pass."""
STALE_US: Final = 60_000_000
"""If it has not been in use for this long, they wait for the answer."""
KNOWN_MAX: Final = 100_000
ASKED_MAX: Final = 100
"""Schemas in one look-up."""
WAITING_BYTES_MAX: Final = 64 * 1024 * 1024
_BATCH_BYTES, _RECORD_BYTES = 2048, 64
"""What a waiting batch and each of its records take besides their data."""
_SIZES: Final = {b"\0": 5, b"\1": 17}

Origin = tuple[int, int]
"""The connection, and the partition's Raft group."""
Continue = Callable[[memoryview, KafkaError | None], None]


class Use(NamedTuple):
    """A schema as the keys or the values of a topic use it."""

    topic_id: bytes
    field: str
    strategy: str
    schema: bytes
    """A zero and the id, or a one and the guid. Empty if a record names none."""


class Lookup(Protocol):
    """The registry's schemas."""

    def ask(self, topic: str, uses: list[Use], on_done: Callable[[list[bool] | str], None]) -> None:
        """`on_done` runs once, later and within a bounded time: with whether each belongs to the
        topic, or with the reason why that is unknown."""


@dataclass(slots=True)
class _Waiting:
    topic: str
    batch: bytearray
    size: int
    unchecked: dict[Use, list[int]]
    """With the numbers of the records."""
    go_on: Continue
    refused: dict[Use, list[int]] = field(default_factory=dict)
    failure: str = ""


class SchemaChecks:
    """One per broker."""

    def __init__(
        self, reactor: Reactor, lookup: Lookup, subject_topics: Callable[[str, str], list[str]]
    ) -> None:
        """`subject_topics` is that of `DelayTopicRules`."""
        self._subject_topics = subject_topics
        self.waiting: dict[Origin, deque[_Waiting]] = {}
        self._reactor = reactor
        self._lookup = lookup
        self._waiting_bytes = 0
        self._known: dict[Use, int] = {}
        """The time of the last look-up, the oldest first."""

    def holds(
        self,
        origin: Origin,
        topic: Topic,
        config: TopicConfig,
        batch: memoryview,
        starts: Starts | None,
        go_on: Continue,
    ) -> bool:
        """False if this valid batch may be appended now. Otherwise `go_on` runs later, with a copy
        and perhaps its error. Raises KafkaError if too many wait."""
        is_first = origin not in self.waiting
        if is_first and (starts is None or self._begin_with_known(topic, config, starts)):
            return False
        uses = _uses(topic, config, batch)
        if is_first and self._are_known(topic.name, uses):
            return False
        size = len(batch) + _BATCH_BYTES + _RECORD_BYTES * sum(map(len, uses.values()))
        if self._waiting_bytes and self._waiting_bytes + size > WAITING_BYTES_MAX:
            raise _unknown("too many batches wait for that")
        self._waiting_bytes += size
        waiting = _Waiting(topic.name, bytearray(batch), size, uses, go_on)
        waiting.refused = {use: numbers for use, numbers in uses.items() if not use.schema}
        self.waiting.setdefault(origin, deque()).append(waiting)
        if is_first:
            self._advance_soon(origin)
        return True

    def _begin_with_known(self, topic: Topic, config: TopicConfig, starts: Starts) -> bool:
        """The usual case, whose cost does not depend on the number of records."""
        uses = (
            Use(topic.topic_id, name, strategy, start)
            for name, strategy in _checked_fields(config)
            for start in (starts.keys if name == "key" else starts.values)
        )
        return not starts.may_have_headers and self._are_known(topic.name, uses)

    def _are_known(self, topic: str, uses: Iterable[Use]) -> bool:
        now_us, aged = self._reactor.now_us(), []
        for use in uses:
            asked_us = self._known.get(use)
            if asked_us is None or now_us - asked_us > STALE_US:
                return False
            if now_us - asked_us > REFRESH_US:
                aged.append(use)
        if aged := sorted(aged)[:ASKED_MAX]:
            self._note(aged, "")
            self._ask(topic, aged, partial(self._note, aged))
        return True

    def _ask(
        self, topic: str, uses: list[Use], on_done: Callable[[list[bool] | str], None]
    ) -> None:
        """Look the schemas up under each topic whose subjects count for this one."""
        questions: dict[str, list[Use]] = {}
        for use in uses:
            for name in self._subject_topics(topic, use.field):
                questions.setdefault(name, []).append(use)
        found, failures = set[Use](), list[str]()

        def answered(name: str, answer: list[bool] | str) -> None:
            asked = questions.pop(name)
            if isinstance(answer, str):
                failures.append(answer)
            else:
                found.update(compress(asked, answer))
            if not questions:
                on_done(failures[0] if failures else [use in found for use in uses])

        for name, asked in list(questions.items()):
            self._lookup.ask(name, asked, partial(answered, name))

    def _note(self, uses: list[Use], answer: list[bool] | str) -> None:
        """Without an answer, what was known stays so."""
        for at, use in enumerate(uses):
            was_known = self._known.pop(use, None) is not None
            if was_known if isinstance(answer, str) else answer[at]:
                self._known[use] = self._reactor.now_us()
        while len(self._known) > KNOWN_MAX:
            del self._known[next(iter(self._known))]

    def _advance_soon(self, origin: Origin) -> None:
        self._reactor.call_soon(partial(self._advance_contained, origin))

    def _advance_contained(self, origin: Origin) -> None:
        boundary_of(self._reactor).run("schemas of records", self._advance, origin)

    def _advance(self, origin: Origin) -> None:
        """Ask about the first batch, or let it go on."""
        queue = self.waiting[origin]
        first = queue[0]
        if not first.refused and not first.failure:
            unknown = (use for use in first.unchecked if not self._are_known(first.topic, [use]))
            if uses := list(islice(unknown, ASKED_MAX)):
                self._ask(first.topic, uses, partial(self._answered, origin, uses))
                return
        queue.popleft()
        self._waiting_bytes -= first.size
        if queue:
            self._advance_soon(origin)
        else:
            del self.waiting[origin]
        first.go_on(memoryview(first.batch), _error(first, self._subject_topics))

    def _answered(self, origin: Origin, uses: list[Use], answer: list[bool] | str) -> None:
        first = self.waiting[origin][0]
        self._note(uses, answer)
        for use in uses:
            numbers = first.unchecked.pop(use)
            if use in self._known:
                continue
            if isinstance(answer, str):
                first.failure = answer
            else:
                first.refused[use] = numbers
        self._advance_soon(origin)


def _checked_fields(config: TopicConfig) -> list[tuple[str, str]]:
    """With their strategies."""
    fields = []
    if config.confluent_key_schema_validation:
        fields.append(("key", config.confluent_key_subject_name_strategy))
    if config.confluent_value_schema_validation:
        fields.append(("value", config.confluent_value_subject_name_strategy))
    return fields


def _uses(topic: Topic, config: TopicConfig, batch: memoryview) -> dict[Use, list[int]]:
    """As for deserializers, the last header counts before the data."""
    fields = [(name, strategy, f"__{name}_schema_id") for name, strategy in _checked_fields(config)]
    found: dict[Use, list[int]] = {}
    for number, record in enumerate(iter_records(batch, errors="replace") if fields else ()):
        for name, strategy, header in fields:
            data = record.key if name == "key" else record.value
            if data is not None:
                start = dict(record.headers).get(header) or data[:5]
                size = _SIZES.get(start[:1], 0)
                schema = start[:size] if len(start) >= size else b""
                found.setdefault(Use(topic.topic_id, name, strategy, schema), []).append(number)
    return found


def _error(waiting: _Waiting, subject_topics: Callable[[str, str], list[str]]) -> KafkaError | None:
    if not waiting.refused:
        return _unknown(waiting.failure) if waiting.failure else None
    reasons: dict[int, str] = {}
    for use, numbers in waiting.refused.items():
        topic = subject_topics(waiting.topic, use.field)[0]
        reason = _reason(topic, use)
        if topic != waiting.topic and use.schema and use.strategy != RECORD_NAME:
            reason += f": give the serializer the name {topic}, or register the schema there"
        reasons |= dict.fromkeys(numbers, reason)
    return RecordChecks().refused(ErrorCode.INVALID_RECORD, sorted(reasons.items()))


def _reason(topic: str, use: Use) -> str:
    setting = f"confluent.{use.field}.schema.validation"
    if not use.schema:
        return f"has a {use.field} that does not begin with the id of a schema ({setting})"
    number = use.schema[1:]
    schema = UUID(bytes=number) if use.schema[0] else int.from_bytes(number, signed=True)
    subject = f"{topic}-{use.field}"
    if use.strategy != TOPIC_NAME:
        subject = ("" if use.strategy == RECORD_NAME else f"{topic}-") + "<name of its record>"
    return f"has a {use.field} with schema {schema}, which the subject {subject} lacks ({setting})"


def _unknown(reason: str) -> KafkaError:
    text = f"the schemas of the records cannot be looked up now: {reason}"
    return KafkaError(ErrorCode.NOT_ENOUGH_REPLICAS, text)
