"""Refuses records that name no schema of their topic (`confluent.value.schema.validation`).

A record names its schema by a zero byte and an id in front of its key or value, or by an id or a
GUID in a header. A batch whose schemas are all cached as valid is appended at once. Any other batch
waits for a lookup in the registry, and the later batches of its connection and partition queue
behind it, to keep their order.

A cached schema is looked up again while it is in use, so that its deletion takes effect. If the
lookup fails, cached schemas still pass, and unknown ones get a retriable error.
"""

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from functools import partial
from itertools import compress, islice
from typing import Final, NamedTuple, Protocol
from uuid import UUID

from metadata.cluster.image import Topic
from metadata.cluster.settings import TopicConfig
from metadata.cluster.settings.schemas import RECORD_NAME, TOPIC_NAME
from partitions.broker.api.data.record_checks import RecordChecks, Starts
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.records import iter_records
from raftlog.boundary import boundary_of
from raftlog.seams import Reactor

REFRESH_US: Final = 10_000_000
"""After this time, a cached schema is looked up again in the background, while batches that use it
still pass."""
STALE_US: Final = 60_000_000
"""A schema that is cached as valid is trusted for this long after it was last looked up in the
schema registry. After that, produced batches that use it wait for a new lookup."""
KNOWN_MAX: Final = 100_000
ASKED_MAX: Final = 100
"""One query to the schema registry asks about at most this many schemas."""
WAITING_BYTES_MAX: Final = 64 * 1024 * 1024
_BATCH_BYTES, _RECORD_BYTES = 2048, 64
"""The estimated memory of a waiting batch and of each of its records, besides the data itself."""
_SIZES: Final = {b"\0": 5, b"\1": 17}

Origin = tuple[int, int]
"""A connection id and a Raft group id. Batches of one origin keep their order while they wait."""
Continue = Callable[[memoryview, KafkaError | None], None]


class Use(NamedTuple):
    """A schema as used in the keys or the values of one topic; the key for cached lookups."""

    topic_id: bytes
    field: str
    strategy: str
    schema: bytes
    """As in records: the byte 0 and a schema id, or the byte 1 and a GUID. Empty for no schema."""


class Lookup(Protocol):
    """The queries that `SchemaChecks` sends to the schema registry."""

    def ask(self, topic: str, uses: list[Use], on_done: Callable[[list[bool] | str], None]) -> None:
        """Look up whether each schema in `uses` is registered for the topic.

        `on_done` runs once, later and within a bounded time. It gets one boolean for each schema,
        or the reason why the lookup failed.
        """


@dataclass(slots=True)
class _Waiting:
    topic: str
    batch: bytearray
    size: int
    unchecked: dict[Use, list[int]]
    """The schemas still to be looked up, each with the indexes of the records that use it."""
    go_on: Continue
    refused: dict[Use, list[int]] = field(default_factory=dict)
    failure: str = ""


class SchemaChecks:
    """Checks that the schemas of produced records are registered for their topic.

    It caches the registry's answers for one broker, and holds back the batches that need a lookup.
    """

    def __init__(
        self, reactor: Reactor, lookup: Lookup, subject_topics: Callable[[str, str], list[str]]
    ) -> None:
        """Set up schema validation for one broker.

        `subject_topics(topic, field)` returns the topics under whose subjects a schema may be
        registered to be valid for `topic`. That is the topic itself, except for delay topics
        (`DelayTopicRules.subject_topics`).
        """
        self._subject_topics = subject_topics
        self.waiting: dict[Origin, deque[_Waiting]] = {}
        self._reactor = reactor
        self._lookup = lookup
        self._waiting_bytes = 0
        self._known: dict[Use, int] = {}
        """The valid schemas, each with the time of its last lookup, oldest first."""

    def holds(
        self,
        origin: Origin,
        topic: Topic,
        config: TopicConfig,
        batch: memoryview,
        starts: Starts | None,
        go_on: Continue,
    ) -> bool:
        """Hold a produced batch back if its schemas, or those of an earlier batch from the same
        `origin`, must first be looked up in the schema registry. Return True if it is held, and
        False if it may be appended now.

        A copy of a held batch is later passed to `go_on`, with its error or None. Raise KafkaError
        if too many bytes are held already.
        """
        is_first = origin not in self.waiting
        if is_first and (starts is None or self._begin_with_known(topic, config, starts)):
            return False
        uses = _uses(topic, config, batch)
        if is_first and self._are_known(topic.name, uses):
            return False
        size = len(batch) + _BATCH_BYTES + _RECORD_BYTES * sum(map(len, uses.values()))
        if self._waiting_bytes and self._waiting_bytes + size > WAITING_BYTES_MAX:
            raise _unknown("too many batches are already waiting for a lookup")
        self._waiting_bytes += size
        waiting = _Waiting(topic.name, bytearray(batch), size, uses, go_on)
        waiting.refused = {use: numbers for use, numbers in uses.items() if not use.schema}
        self.waiting.setdefault(origin, deque()).append(waiting)
        if is_first:
            self._advance_soon(origin)
        return True

    def _begin_with_known(self, topic: Topic, config: TopicConfig, starts: Starts) -> bool:
        """Return whether every key and value that the topic validates begins with a schema id that
        is cached as valid, and no record may name a schema in a header.

        This is the fast path for the usual batch. Its cost does not depend on the number of
        records.
        """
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
            # Renew the times first, so that the next batches do not start the same lookup again.
            self._note(aged, "")
            self._ask(topic, aged, partial(self._note, aged))
        return True

    def _ask(
        self, topic: str, uses: list[Use], on_done: Callable[[list[bool] | str], None]
    ) -> None:
        """Ask the schema registry whether each schema in `uses` is registered for `topic`, and call
        `on_done` with one boolean for each, or with the reason why the lookup failed.

        For a delay topic, the subjects of a topic to which it delivers may count instead or as
        well.
        """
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
        """Update the cache of valid schemas with the registry's `answer`, which has one boolean for
        each of `uses`.

        If `answer` is a string, the lookup has failed. The schemas that were already cached then
        stay valid, as if they had just been looked up.
        """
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
        """Work on the oldest batch that waits for schema validation in the queue of `origin` (a
        connection and a partition).

        If it has schemas that are not cached, look them up in the registry. Otherwise, or if it has
        already failed, dequeue it and pass it to its callback.
        """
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
    """Return the fields ("key", "value") whose schemas the topic validates, each with its subject
    name strategy."""
    fields = []
    if config.confluent_key_schema_validation:
        fields.append(("key", config.confluent_key_subject_name_strategy))
    if config.confluent_value_schema_validation:
        fields.append(("value", config.confluent_value_subject_name_strategy))
    return fields


def _uses(topic: Topic, config: TopicConfig, batch: memoryview) -> dict[Use, list[int]]:
    """Map each schema in the batch to the indexes of its records. As in deserializers, the last
    schema header overrides the id in the data."""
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
