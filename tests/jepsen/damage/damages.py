"""Every kind of damage to a history, at every place where it fits."""

from collections import defaultdict
from collections.abc import Iterator
from copy import deepcopy
from typing import Any, NamedTuple

from jepsen.histories.operation import FAIL, INVOKE, NEMESIS, OK, Op

INVENTED = 10**6
"""No value, offset, token or process of a run."""


class Shape(NamedTuple):
    """The operations of a workload."""

    writes: str
    reads: str
    parts: dict[str, str]
    """Paths to the lists and numbers in results, by name. A path begins with the operations. `*` is
    any item, `=poll` any part of a transaction with this name."""


_LOGS = Shape(
    "send txn copy",
    "poll",
    {
        "record": "poll|txn|copy =poll 1 *",
        "offset": "poll|txn|copy =poll 1 * * 0",
        "value": "poll|txn|copy =poll 1 * * 1",
        "acknowledged offset": "send|txn|copy =send 2 0",
        "acknowledged key": "send|txn =send 1",
        "acknowledged value": "send|txn =send 2 1",
        "part": "send|txn|poll",
    },
)
_PARTS = {"part": "txn", "key": "txn * 1"}
SHAPES = {
    "total-queue": Shape(
        "enqueue", "dequeue", {"message": "dequeue", "acknowledged message": "enqueue"}
    ),
    **dict.fromkeys(("queue", "subscribe", "txn", "copy", "copy-once"), _LOGS),
    "offsets": Shape(
        "commit late",
        "fetch",
        {
            "key": "fetch",
            "offset": "fetch *",
            "generation": "join generation",
            "acknowledged number": "commit|late *",
        },
    ),
    "admin": Shape(
        "create delete grow set",
        "look",
        {"topic": "look", "state": "look * *", "acknowledged state": "create|grow|set 1 *"},
    ),
    "table": Shape(
        "write",
        "read",
        {
            "record": "read",
            "offset": "read * 0",
            "key": "read * 1",
            "value": "read * 2",
            "acknowledged offset": "write 1 0",
            "acknowledged key": "write 0",
            "acknowledged value": "write 1 1",
        },
    ),
    "share": Shape(
        "send acknowledge",
        "poll letters",
        {
            "record": "poll records",
            "offset": "poll records * 0",
            "value": "poll records * 1",
            "count": "poll records * 2",
            "acknowledged offset": "send * 2 0",
            "acknowledged key": "send * 1",
            "key": "poll|acknowledge key",
            "letter": "letters",
            "letter's offset": "letters * 1",
        },
    ),
    "delay": Shape(
        "write",
        "read",
        {
            "record": "read 3",
            "offset": "read 3 * 0",
            "value": "read 3 * 1",
            "key": "read|write|cancel 0",
            "acknowledged value": "write 2 * 0",
            "acknowledged delay": "write 2 * 2",
            "cancelled offset": "cancel 2",
        },
    ),
    "schemas": Shape(
        "register delete",
        "read look",
        {
            "id": "register 2",
            "version": "register 3",
            "row": "read 1",
            "number": "read 1 * *",
            "schema": "look 1",
            "key": "look 0",
            "acknowledged schema": "register 1",
        },
    ),
    "register": Shape(
        "write cas",
        "read",
        {"value": "read 1", "key": "read|write|cas 0", "acknowledged value": "write 1"},
    ),
    "append": Shape("txn", "", {"element": "txn =r 2", "value": "txn =r 2 *", **_PARTS}),
    **dict.fromkeys(
        ("rw-register", "long-fork"), Shape("txn", "", {"value": "txn =r 2", **_PARTS})
    ),
    "counter": Shape("add", "read", {"sum": "read"}),
    "unique-ids": Shape("generate", "generate", {"id": "generate"}),
    "bank": Shape("transfer", "read", {"account": "read", "balance": "read *"}),
    "set": Shape(
        "add", "read", {"element": "read", "value": "read *", "acknowledged element": "add"}
    ),
    **dict.fromkeys(
        ("lock", "semaphore"), Shape("acquire", "use", {"token": "acquire|use|release"})
    ),
    "watch": Shape(
        "change",
        "watch",
        {
            "event": "watch events",
            "revision": "watch events * 0",
            "value": "watch events * 2",
            "acknowledged revision": "change revision",
            "progress": "watch revision",
        },
    ),
}
ECHOED = {"cas", "commit", "late", "transfer", "acknowledge", "create", "delete", "grow", "set"}
"""Operations whose result is their argument, so that a failure can be turned into a success."""


class Damage(NamedTuple):
    """One change of one operation."""

    kind: str
    history: list[Op]
    begun: int
    ended: int
    """The indexes of the operation."""
    path: tuple[Any, ...] = ()
    """To the item or number in its result."""

    @property
    def op(self) -> Op:
        return self.history[self.ended]

    @property
    def invoke(self) -> Op:
        return self.history[self.begun]

    def at(self, end: int | None = None) -> Any:
        """What the path, or its beginning, leads to."""
        found = [self.op.value]
        for step in self.path[:end]:
            found = found[step]
        return found

    def planted(self) -> list[Op]:
        history, invoke, op = list(self.history), self.invoke, self.op
        if self.path:
            history[self.ended] = op._replace(value=self._result())
        elif self.kind in ("fail", "succeed"):
            outcome = FAIL if self.kind == "fail" else OK
            history[self.ended] = op._replace(type=outcome, value=invoke.value)
        elif self.kind == "double":
            history[self.ended + 1 : self.ended + 1] = invoke._replace(time=op.time), op
        else:
            del history[self.ended], history[self.begun]
            if self.kind != "drop":
                at = 1 if self.kind == "advance" else len(history) - 1
                time = history[0].time - 1 if self.kind == "advance" else history[-1].time + 1
                history[at:at] = (
                    each._replace(process=INVENTED, time=time) for each in (invoke, op)
                )
        return history

    def _result(self) -> Any:
        parent = root = [deepcopy(self.op.value)]
        *steps, last = self.path
        for step in steps:
            parent = parent[step]
        if self.kind == "drop":
            del parent[last]
        elif self.kind == "double":
            parent.insert(last, parent[last])
        elif self.kind == "reorder":
            parent[last - 1], parent[last] = parent[last], parent[last - 1]
        elif self.kind == "lower":
            parent[last] = self.invoke.value - 1
        else:
            parent[last] = INVENTED if self.kind == "invent" else (parent[last] or 0) + 1
        return root[0]


def damages(history: list[Op], shape: Shape) -> dict[str, list[Damage]]:
    """By names like `fail send` and `drop record of poll`."""
    found, begun = defaultdict(list), {}
    for index, op in enumerate(history):
        if op.type == INVOKE:
            begun[op.process] = index
        elif op.process != NEMESIS:
            for kind, part, path in _fitting(op, shape):
                name = f"{kind} {part} of {op.f}" if part else f"{kind} {op.f}"
                found[name].append(Damage(kind, history, begun[op.process], index, path))
    return found


def _fitting(op: Op, shape: Shape) -> Iterator[tuple[str, str, tuple[Any, ...]]]:
    if op.type == FAIL and op.f in ECHOED:
        yield "succeed", "", ()
    if op.type != OK:
        return
    if op.f in f"{shape.writes} {shape.reads}".split():
        yield from ((kind, "", ()) for kind in ("drop", "double", "fail", "advance", "delay"))
    for part, text in shape.parts.items():
        names, *steps = text.split()
        if op.f in names.split("|"):
            for path, found in _walk(op.value, steps, (0,)):
                if isinstance(found, dict):
                    yield from (("drop", part, (*path, key)) for key in found)
                elif isinstance(found, list):
                    for place in range(len(found)):
                        differs = place > 0 and found[place] != found[place - 1]
                        kinds = ("drop", "double", "reorder")[: 3 if differs else 2]
                        yield from ((kind, part, (*path, place)) for kind in kinds)
                else:
                    yield from (
                        (kind, part, path)
                        for kind in ("change", "invent", "lower")[: 3 if part == "progress" else 2]
                    )


def _walk(value: Any, steps: list[str], path: tuple[Any, ...]) -> Iterator[tuple[Any, Any]]:
    if not steps:
        yield path, value
        return
    step, *rest = steps
    if step == "*":
        keys = value if isinstance(value, dict) else range(len(value))
    elif step.startswith("="):
        keys = [place for place, part in enumerate(value) if part[0] == step[1:]]
    else:
        keys = [int(step) if step.isdigit() else step]
    for key in keys:
        yield from _walk(value[key], rest, (*path, key))


def silenced(history: list[Op]) -> list[Op]:
    """From the middle on, streams deliver nothing, and reads return what they had returned last."""
    found, asked, known = [], {}, {}
    for index, op in enumerate(history):
        if op.type == INVOKE:
            asked[op.process] = op.value
        elif op.type == OK and index <= len(history) // 2:
            known[op.f, str(asked[op.process])] = op.value
            known |= (
                {part[1]: part[2] for part in op.value if part[0] == "r"} if op.f == "txn" else {}
            )
        elif op.type == OK:
            found.append(op._replace(value=_stale(op, asked[op.process], known)))
            continue
        found.append(op)
    return found


def _stale(op: Op, request: Any, known: dict[Any, Any]) -> Any:
    if op.f == "read" and isinstance(request, list) and len(op.value) == len(request) + 2:
        return [*op.value[:3], []]  # of the workload `delay`
    if op.f in ("read", "look", "fetch"):
        is_subject = isinstance(request, list) and isinstance(request[0], str)
        empty = type(op.value)() if request is None else request
        return known.get((op.f, str(request)), [request[0], []] if is_subject else empty)
    if op.f == "poll" and isinstance(op.value, dict):
        return {**op.value, "records": []}
    if op.f in ("poll", "txn", "copy"):
        parts = [["poll", {}] if part[0] == "poll" else part for part in op.value]
        return [["r", part[1], known.get(part[1])] if part[0] == "r" else part for part in parts]
    empty = {"watch": {"revision": request, "events": []}, "dequeue": None, "letters": []}
    return empty.get(op.f, op.value)
