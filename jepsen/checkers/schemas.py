"""Checks a schema registry: ids and versions are unique, and reads have what was acknowledged.

- `register` `[subject, schema]` returns `[subject, schema, id, version]`.
- `read` `[subject, null]` returns `[subject, [[version, id, schema], ...]]`.
- `look` `[id, null]` returns `[id, schema]`, with null if there is none.
- `delete` `subject` deletes it for good. Only subjects whose schema is in no other one are deleted.
"""

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Iterator
from math import inf
from typing import Final

from jepsen.checkers.verdict import Found, Verdict, collected
from jepsen.histories.operation import FAIL, OK, Op, named, spans

SHORT_LIVED: Final = "short-"
"""The schema registry's workload only ever deletes subjects whose names have this prefix."""


class _Facts:
    """What a history shows about a schema registry's subjects, ids and versions.

    Positions in the history serve as times.
    """

    def __init__(self) -> None:
        self.tried: dict[tuple[str, int], int] = {}
        """By subject and schema, when a client first began to register it. Attempts that failed do
        not count."""
        self.known: defaultdict[str, dict[int, tuple[float, int]]] = defaultdict(dict)
        """By subject and schema: when a client first saw it registered, and its id."""
        self.deleting: dict[str, int] = {}
        self.deleted: dict[str, float] = {}
        self.reads: list[tuple[int, float, Op]] = []
        self.counts = Counter[str]()
        self._said: dict[Hashable, tuple[Hashable, Op]] = {}

    def hear(self, history: Iterable[Op]) -> Iterator[Found]:
        """Collect the schema ids and versions that a history's clients saw, and yield an anomaly
        for each contradiction among them."""
        for _, begun, ended, invoke, end in spans(history):
            if end is not None and end.type == FAIL:
                continue
            if invoke.f == "register":
                key = (invoke.value[0], invoke.value[1])
                self.tried[key] = min(begun, self.tried.get(key, begun))
            elif invoke.f == "delete":
                self.deleting.setdefault(invoke.value, begun)
            if end is not None and end.type == OK:
                self.counts[end.f] += 1
                yield from self._result(begun, ended, end)

    def _result(self, begun: int, ended: float, op: Op) -> Iterator[Found]:
        if op.f == "delete":
            self.deleted.setdefault(op.value, ended)
        elif op.f == "register":
            yield from self._version(ended, op, *op.value)
        else:
            self.reads.append((begun, ended, op))
            if op.f == "read":
                for number, schema_id, schema in op.value[1]:
                    yield from self._version(ended, op, op.value[0], schema, schema_id, number)
            if op.f == "look" and op.value[1] is not None:
                yield from self._one("duplicate-id", f"id {op.value[0]}", op.value[1], op)

    def _version(
        self, ended: float, op: Op, subject: str, schema: int, schema_id: int, number: int
    ) -> Iterator[Found]:
        self.known[subject].setdefault(schema, (ended, schema_id))
        yield from self._one("duplicate-id", f"id {schema_id}", schema, op)
        yield from self._one("duplicate-version", f"version {number} of {subject}", schema, op)
        yield from self._one("registered-twice", f"the id of schema {schema}", schema_id, op)
        what = f"the version of schema {schema} in {subject}"
        yield from self._one("registered-twice", what, number, op)

    def _one(self, anomaly: str, what: str, value: Hashable, op: Op) -> Iterator[Found]:
        before, first = self._said.setdefault(what, (value, op))
        if before != value:
            yield anomaly, f"{what} is {before} in {named(first)}, but {value} in {named(op)}"


def _wrong_reads(facts: _Facts) -> Iterator[Found]:
    ids: dict[int, tuple[float, str]] = {}
    for subject, schemas in facts.known.items():
        for since, schema_id in schemas.values():
            ids[schema_id] = min((since, subject), ids.get(schema_id, (inf, "")))
    for begun, ended, op in facts.reads:
        if op.f == "read":
            yield from _wrong_read(facts, begun, ended, op)
            continue
        schema_id, schema = op.value
        since, subject = ids.get(schema_id, (inf, ""))
        if schema is None and since < begun and facts.deleting.get(subject, inf) > ended:
            yield "lost-schema", f"{named(op)} does not find id {schema_id}"
        elif schema is not None and facts.deleted.get(subject, inf) < begun:
            yield "lost-deletion", f"{named(op)} finds id {schema_id}, which was deleted"


def _wrong_read(facts: _Facts, begun: int, ended: float, op: Op) -> Iterator[Found]:
    subject, rows = op.value
    seen = [schema for _, _, schema in rows]
    if [number for number, _, _ in rows] != list(range(1, len(rows) + 1)):
        yield "version-gap", f"{named(op)} has versions of {subject} that do not count from 1"
    for schema in seen:
        if facts.tried.get((subject, schema), inf) > ended:
            yield "unexpected-schema", f"{named(op)} has schema {schema}, which nobody registered"
    if seen and facts.deleted.get(subject, inf) < begun:
        yield "lost-deletion", f"{named(op)} finds {subject}, which was deleted"
    if facts.deleting.get(subject, inf) > ended:
        for schema, (since, _) in facts.known[subject].items():
            if since < begun and schema not in seen:
                yield "lost-schema", f"{named(op)} lacks schema {schema} of {subject}"


def judge(history: Iterable[Op]) -> Verdict:
    """Check that a schema registry's ids and versions are unique, and that it keeps what it has
    acknowledged. Only the history's own clients may have changed the registry."""
    facts = _Facts()
    anomalies, counts = collected([*facts.hear(history), *_wrong_reads(facts)])
    figures = {"registered": facts.counts["register"], "deleted": facts.counts["delete"]}
    is_tested = figures["registered"] and facts.reads
    valid = False if anomalies else (True if is_tested else None)
    return Verdict(valid, anomalies, {**figures, "anomalies": counts})
