"""When a long-running program repeats a refused login. tests/live has it with real brokers."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor

from partitions.client import Address, ClientError, FailureStage
from partitions.client.security import refusals
from partitions.client.security.authentication import Bearer, Password

ONE, TWO = Address("one", 1), Address("two", 2)
OLD, NEW = Password("PLAIN", "ann", "old"), Password("PLAIN", "ann", "new")
REJECTED = ClientError("not accepted", FailureStage.SETTINGS, is_credential_rejected=True)


class Program(refusals.LoginRefusals):
    def __init__(self) -> None:
        self.lines, self.time_s = [], 0.0
        super().__init__(self.lines.append, lambda: self.time_s)
        self.accepted(ONE, OLD)
        self.has_worked = True

    def waits(self, address, credentials) -> bool:
        try:
            self.choose(address, credentials)
        except ClientError as error:
            return error.retriable
        return False


def test_a_refusal_at_the_start_is_final() -> None:
    program = Program()
    program.has_worked = False
    assert not program.refused(ONE, OLD, REJECTED).retriable
    assert not program.lines


def test_a_refused_password_waits_for_its_file_or_a_quarter_of_an_hour() -> None:
    program = Program()
    for _ in range(2):
        assert program.refused(ONE, OLD, REJECTED).retriable
        program.time_s += 899
        assert program.waits(ONE, OLD) and program.waits(TWO, OLD)
        assert not program.waits(ONE, NEW) and not program.waits(ONE, Password(*OLD))
        program.time_s += 1
        assert not program.waits(TWO, OLD)
    assert len(program.lines) == 2


def test_a_file_may_change_before_the_brokers_do() -> None:
    program = Program()
    program.refused(ONE, NEW, REJECTED)
    assert program.choose(TWO, NEW) is OLD
    program.refused(TWO, OLD, REJECTED)
    assert program.choose(ONE, NEW) is NEW
    program.refused(ONE, NEW, REJECTED)
    assert program.waits(ONE, NEW)


def test_another_user_does_not_fall_back_to_the_former() -> None:
    program, bob = Program(), NEW._replace(user="bob")
    program.refused(ONE, bob, REJECTED)
    assert program.waits(ONE, bob)


def test_a_refused_token_is_soon_tried_again_and_logged_once() -> None:
    program, token = Program(), Bearer(str, {})
    for _ in range(3):
        assert program.refused(ONE, token, REJECTED).retriable
        assert program.waits(ONE, token) and not program.waits(TWO, token)
        program.time_s += refusals.PAUSE_S
        assert not program.waits(ONE, token)
    program.accepted(ONE, token)
    assert ["has failed" in line for line in program.lines] == [True, False]


def test_connections_try_a_password_one_at_a_time(monkeypatch) -> None:
    monkeypatch.setattr(refusals, "TURN_S", 60.0)
    program, waiting = Program(), threading.Semaphore(0)
    program.time_s += refusals.TRUSTED_S
    program.take_turn(ONE, OLD)
    wait = program._changed.wait
    monkeypatch.setattr(program._changed, "wait", lambda s: (waiting.release(), wait(s))[1])
    with ThreadPoolExecutor() as pool:
        others = [pool.submit(program.take_turn, TWO, OLD) for _ in range(3)]
        assert all(waiting.acquire(timeout=30) for _ in others)
        program.refused(ONE, OLD, REJECTED)
        program.end_turn()
        assert all(isinstance(each.exception(), ClientError) for each in others)
