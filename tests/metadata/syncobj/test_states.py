"""Snapshots of replicated objects: as of one moment, whatever the methods do meanwhile."""

import subprocess
import sys
from collections import deque
from typing import Any

import pytest

from metadata.syncobj.states import PIECE, captured, check, digest, restored
from tests.metadata.syncobj.values import Colour, types

MANY = 2 * PIECE + 1


def state() -> dict[str, Any]:
    return {
        "number": 7,
        "empty": {},
        "mapping": {("key", number): [number] for number in range(MANY)},
        "list": [(number, {number}) for number in range(MANY)],
        "set": {f"element-{number}" for number in range(MANY)},
        "queue": deque([[number] for number in range(MANY)], maxlen=2 * MANY),
        "tuple": tuple(range(MANY)),
    }


def test_a_snapshot_is_of_one_moment() -> None:
    changed = state()
    pieces = captured(changed)
    changed["mapping"]["key", 0].append("later")
    changed["queue"][-1].append("later")
    changed["list"].clear()
    changed["number"] = changed.pop("set")
    found: dict[str, Any] = {}
    for piece in pieces:
        restored(found, piece)
    assert types(found) == types(state())


def test_equal_states_have_equal_digests_in_all_processes() -> None:
    program = "from tests.metadata.syncobj.test_states import *; print(digest(state()))"
    seeds = [{"PYTHONHASHSEED": seed, "PYTHONPATH": "."} for seed in ("1", "2")]
    command = [sys.executable, "-c", program]
    first, second = (subprocess.check_output(command, env=seed) for seed in seeds)
    assert first == second
    changed = state()
    changed["list"][3][1].add("more")
    assert digest(changed) != digest(state())


def test_what_cannot_be_replicated_is_named() -> None:
    with pytest.raises(TypeError, match=r"KV\.colour: Colour"):
        check("KV", {"fine": [1], "colour": {"deep": [Colour.RED]}}, set())


def test_what_is_in_two_places_is_named() -> None:
    """It would be two things after a snapshot."""
    seen, once = set[int](), [1]
    check("KV", {"one": (once, 1), "other": [[1]]}, seen)
    for again in (once, {"deep": (2, [once])}):
        with pytest.raises(TypeError, match=r"KV\.again: the same container"):
            check("KV", {"again": again}, seen)
