"""The table of a group's pauses. The simulations and the tests of cuts and snapshots walk it."""

from pathlib import Path

import pytest

from raftlog.engine.pauses import IMPOSSIBLE, TRANSITIONS, GroupPause, PauseEvent, PauseState
from tests.raftlog.diagrams import diagram

PAGE = Path(__file__).resolve().parents[3] / "docs/internals/storage.md"


def test_every_pair_is_allowed_or_has_a_reason_why_not() -> None:
    assert {*TRANSITIONS, *IMPOSSIBLE} == {
        (state, event) for state in PauseState for event in PauseEvent
    }


def test_every_state_has_a_way_back_to_running() -> None:
    reach = {PauseState.RUNNING}
    for _ in PauseState:
        reach |= {state for (state, _), after in TRANSITIONS.items() if after in reach}
    assert reach == set(PauseState)


def test_a_pause_does_not_end_while_writes_queue() -> None:
    pause = GroupPause()
    pause.begin(PauseEvent.CUT_STAGED, 7)
    with pytest.raises(AssertionError, match="STORED cannot happen while CUTTING"):
        pause.change(PauseEvent.STORED)
    assert pause.queues_writes and not pause.is_running
    pause.change(PauseEvent.QUEUE_ENDED)
    assert not pause.queues_writes and not pause.is_running
    pause.change(PauseEvent.STORED)
    assert pause.is_running and pause.number == 0


def test_the_docs_show_the_diagram_of_the_table() -> None:
    drawn = diagram(PauseState.RUNNING, TRANSITIONS)
    assert f"```mermaid\n{drawn}```" in PAGE.read_text(), f"put this into {PAGE.name}:\n{drawn}"
