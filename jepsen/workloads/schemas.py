"""Clients register schemas in the same few subjects at once, and read them at other instances.

Now and then a process registers a schema in a subject of its own, and deletes it for good: its id
must not be given out again.
"""

from collections import Counter
from collections.abc import Iterable
from random import Random
from typing import ClassVar, Final

from jepsen.checkers import schemas
from jepsen.checkers.expectations import Expects
from jepsen.checkers.schemas import SHORT_LIVED
from jepsen.checkers.verdict import Verdict
from jepsen.histories.operation import OK, Op
from jepsen.workloads.workload import Invocation

SUBJECTS: Final = 3
"""Registrations choose among this many subjects at any time."""
SCHEMAS: Final = 20
"""After this many new schemas, the workload moves on to new subjects."""
REPEATED: Final = 3
"""A registration may repeat one of this many most recent schemas."""


class SchemasWorkload:
    """A workload that registers, reads and deletes schemas in a schema registry. The history
    represents each schema by a number, and all schemas are compatible with each other."""

    client: ClassVar[str] = "schemas"
    checks: ClassVar[str] = "an id has one schema, and every instance has what was acknowledged"
    reads_last: ClassVar[bool] = True
    expects = Expects(writes=["register", "delete"], reads=["read", "look"])

    def __init__(self) -> None:
        self._schemas = self._short_lived = 0
        self._subjects: dict[str, None] = {}
        self._latest: tuple[str, int] | None = None
        """The subject and the schema id of the last change that the registry acknowledged. Reads
        ask for these, to check that the change is visible."""
        self._to_delete: dict[int | str, str] = {}
        self._read = Counter[int | str]()
        """How many subjects each process has read in the final reads, after the last heal."""

    def next(self, process: int, random: Random) -> Invocation:
        if process in self._to_delete:
            return "delete", self._to_delete.pop(process)
        drawn = random.random()
        if self._latest is not None and drawn < 0.5:
            subject, schema_id = self._latest
            return ("read", [subject, None]) if drawn < 0.3 else ("look", [schema_id, None])
        if drawn > 0.9:
            self._short_lived += 1
            subject, schema = f"{SHORT_LIVED}{self._short_lived}", -self._short_lived
        else:
            self._schemas += drawn < 0.75 or not self._schemas
            schema = max(1, self._schemas - (drawn >= 0.75) * random.randrange(REPEATED))
            subject = f"s{self._schemas // SCHEMAS}.{random.randrange(SUBJECTS)}"
        self._subjects[subject] = None
        return "register", [subject, schema]

    def last(self, process: int) -> Invocation | None:
        left = list(self._subjects)[self._read.setdefault(process, 0) :]
        return ("read", [left[0], None]) if left else None

    def ended(self, op: Op) -> None:
        if op.type != OK:
            return
        if op.f == "register":
            subject, _, schema_id, _ = op.value
            self._latest = subject, schema_id
            if subject.startswith(SHORT_LIVED):
                self._to_delete[op.process] = subject
        elif op.process in self._read:
            self._read[op.process] += 1

    def judge(self, history: Iterable[Op]) -> Verdict:
        return schemas.judge(history)
