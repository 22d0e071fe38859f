"""Histories with times, written as text."""

import json
from collections.abc import Iterator

from jepsen.histories.operation import NEMESIS, Op

KILL = "2 nemesis info kill; 2 nemesis info kill [1]"
HEAL = "6 nemesis info heal; 6 nemesis info heal done"


def history(text: str) -> Iterator[Op]:
    """Operations like `3 1 ok write ["x", 1]`: second, process, type, name, value."""
    for line in text.split(";"):
        time, process, type_, f, *value = line.split(maxsplit=4)
        parsed = json.loads(value[0]) if value and value[0] != "done" else "".join(value) or None
        who = process if process == NEMESIS else int(process)
        yield Op(type_, who, f, parsed, int(float(time) * 1e9))
