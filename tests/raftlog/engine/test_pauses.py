"""The table of a group's pauses. The simulations and the tests of cuts and snapshots walk it."""

from __future__ import annotations

from pathlib import Path

import pytest

from raftlog.engine.pauses import IMPOSSIBLE, TRANSITIONS, Event, Pause, State, diagram

PAGE = Path(__file__).resolve().parents[3] / "docs/internals/storage.md"


def test_every_pair_is_allowed_or_has_a_reason_why_not() -> None:
    assert {*TRANSITIONS, *IMPOSSIBLE} == {(state, event) for state in State for event in Event}


def test_every_state_has_a_way_back_to_running() -> None:
    reach = {State.RUNNING}
    for _ in State:
        reach |= {state for (state, _), after in TRANSITIONS.items() if after in reach}
    assert reach == set(State)


def test_a_pause_does_not_end_while_writes_queue() -> None:
    pause = Pause()
    pause.begin(Event.CUT_STAGED, 7)
    with pytest.raises(AssertionError, match="STORED cannot happen while CUTTING"):
        pause.change(Event.STORED)
    assert pause.queues_writes and not pause.is_running
    pause.change(Event.QUEUE_ENDED)
    assert not pause.queues_writes and not pause.is_running
    pause.change(Event.STORED)
    assert pause.is_running and pause.number == 0


def test_the_docs_show_the_diagram_of_the_table() -> None:
    assert f"```mermaid\n{diagram()}```" in PAGE.read_text()
