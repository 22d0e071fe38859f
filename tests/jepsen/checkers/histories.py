"""Readable histories for tests."""

import json

from jepsen.histories.operation import INVOKE, Op


def history(text: str) -> list[Op]:
    """A history from text like `0 invoke write 1; 1 ok read null; 0 ok write 1`.

    Each operation has the process, type, name and value as JSON. Completions without an invocation
    get one immediately before them.
    """
    ops, running = list[Op](), set[int]()
    for line in text.split(";"):
        process, type_, f, *value = line.split(maxsplit=3)
        op = Op(type_, int(process), f, json.loads(value[0]) if value else None)
        if type_ != INVOKE and op.process not in running:
            ops.append(op._replace(type=INVOKE))
        running ^= {int(process)} if type_ == INVOKE or op.process in running else set()
        ops.append(op)
    return ops
