"""Writes that are sent again, late or never."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from metadata.store.errors import InvalidRequest, SessionExpired
from metadata.store.state import sessions as module
from metadata.store.state.sessions import SessionTable


def copied(sessions: SessionTable) -> SessionTable:
    """One that was restored from it."""
    again = SessionTable()
    again.restore(*sessions.captured())
    return again


class Writer:
    """Applies its writes to sessions, and says what was applied."""

    def __init__(self, sessions: SessionTable) -> None:
        self.sessions = sessions
        self.applied: list[Any] = []

    def write(self, session: int, number: int, arrived: int = 1, value: Any = None) -> Any:
        def apply() -> list[Any]:
            self.applied.append((session, number))
            return [len(self.applied), None, value]

        return self.sessions.once(session, number, arrived, apply)


def test_a_write_sent_again_has_the_same_answer_and_is_not_applied() -> None:
    writer = Writer(SessionTable())
    one, other = writer.sessions.open(), writer.sessions.open()
    answers = [writer.write(one, 1), writer.write(one, 3), writer.write(other, 1)]
    assert [writer.write(one, 1), writer.write(one, 3), writer.write(other, 1)] == answers
    assert writer.applied == [(one, 1), (one, 3), (other, 1)]
    assert writer.sessions.answer(one, 3) == answers[1]


def test_a_copy_that_comes_after_its_answer_arrived_is_refused() -> None:
    writer = Writer(SessionTable())
    session = writer.sessions.open()
    for number in (1, 2, 3):
        writer.write(session, number)
    writer.write(session, 4, arrived=3)
    for late in (1, 2, 0, -1):
        with pytest.raises(InvalidRequest):
            writer.write(session, late)
    writer.write(session, 3)
    assert writer.applied == [(session, number) for number in (1, 2, 3, 4)]
    assert writer.sessions.answer(session, 2) is None


def test_the_session_least_recently_used_ends_when_there_are_too_many(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "SESSIONS_MAX", 3)
    writer = Writer(SessionTable())
    first, second, third = (writer.sessions.open() for _ in range(3))
    writer.write(first, 1)
    fourth = writer.sessions.open()
    assert len(writer.sessions) == 3
    with pytest.raises(SessionExpired):
        writer.write(second, 1)
    for session in (first, third, fourth):
        writer.write(session, 2)


def test_the_session_least_recently_used_ends_when_too_much_is_kept(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "KEPT_BYTES_MAX", 10_000)
    writer = Writer(SessionTable())
    idle, busy = writer.sessions.open(), writer.sessions.open()
    writer.write(idle, 1, value=b"v" * 1_000)
    for number in range(1, 100):  # answers that arrived do not count
        writer.write(busy, number, arrived=number, value=b"v" * 1_000)
    assert writer.sessions.answer(idle, 1)
    for number in range(100, 108):
        writer.write(busy, number, arrived=100, value=b"v" * 1_000)
        assert writer.sessions.bytes_kept <= 10_000
    with pytest.raises(SessionExpired):
        writer.write(idle, 1)
    assert writer.sessions.answer(busy, 107)


def test_a_large_answer_is_given_once_and_ends_its_session_only() -> None:
    writer = Writer(SessionTable())
    large, other = writer.sessions.open(), writer.sessions.open()
    value = [[b"v" * 1_000] * 300, True, 300]
    assert writer.write(large, 1, value=value)[2] == value
    assert writer.sessions.bytes_kept == 0
    with pytest.raises(SessionExpired):
        writer.write(large, 1)
    writer.write(other, 1)


STEPS = st.lists(
    st.one_of(
        st.just(None),
        st.tuples(st.integers(1, 5), st.integers(1, 9), st.integers(0, 9), st.binary(max_size=90)),
    ),
    max_size=40,
)


@given(STEPS, STEPS)
def test_restored_sessions_go_on_as_the_others_do(before: list[Any], after: list[Any]) -> None:
    def step(writer: Writer, each: Any) -> Any:
        if each is None:
            return writer.sessions.open()
        session, number, arrived, value = each
        try:
            return writer.write(session, number, arrived, value)
        except (InvalidRequest, SessionExpired) as error:
            return str(error)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(module, "SESSIONS_MAX", 3)
        patch.setattr(module, "KEPT_BYTES_MAX", 600)
        patch.setattr(module, "ANSWER_BYTES_MAX", 200)
        writer = Writer(SessionTable())
        for each in before:
            step(writer, each)
        again = Writer(copied(writer.sessions))
        again.applied = list(writer.applied)
        for each in after:
            assert step(again, each) == step(writer, each)
        assert again.sessions.captured() == writer.sessions.captured()
        assert again.sessions.bytes_kept == writer.sessions.bytes_kept <= 600
