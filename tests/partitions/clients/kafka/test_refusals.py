"""When a long-running program repeats a refused login. tests/live has it with real brokers."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from partitions.clients.kafka import Address, ClientError, FailureStage
from partitions.clients.kafka.security import refusals
from partitions.clients.kafka.security.authentication import Bearer, Password, SecretRefused

ONE, TWO = Address("one", 1), Address("two", 2)
OLD, NEW = Password("PLAIN", "ann", "old"), Password("PLAIN", "ann", "new")
SCRAM = Password("SCRAM-SHA-256", "ann", "old")
REJECTED = ClientError("not accepted", FailureStage.SETTINGS, is_credential_rejected=True)


class Program(refusals.LoginRefusals):
    def __init__(self, first=OLD, **options) -> None:
        self.lines, self.time_s = [], 0.0
        super().__init__(self.lines.append, lambda: self.time_s, **options)
        self.accepted(ONE, first)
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


def test_a_refused_plain_password_waits_for_its_file_or_a_quarter_of_an_hour() -> None:
    program = Program()
    for _ in range(2):
        assert program.refused(ONE, OLD, REJECTED).retriable
        program.time_s += 899
        assert program.waits(ONE, OLD) and program.waits(TWO, OLD)
        assert not program.waits(ONE, NEW) and not program.waits(ONE, Password(*OLD))
        program.time_s += 1
        assert not program.waits(TWO, OLD)
    assert len(program.lines) == 2


def test_scram_backs_off_by_seconds_and_only_from_the_broker_that_refuses() -> None:
    program = Program(SCRAM)
    for pauses_s in ([1, 2, 4, 8, 10, 10], [1]):
        for pause_s in pauses_s:
            assert program.refused(ONE, SCRAM, REJECTED).retriable
            program.time_s += pause_s - 0.5
            assert program.waits(ONE, SCRAM) and not program.waits(TWO, SCRAM)
            assert not program.waits(ONE, SCRAM._replace(password="new"))
            program.time_s += 0.5
            assert not program.waits(ONE, SCRAM)
        program.accepted(ONE, SCRAM)
    assert ["has failed" in line for line in program.lines] == [True, False] * 2


def test_scram_keeps_the_previous_password_while_that_works() -> None:
    program, new = Program(SCRAM), SCRAM._replace(password="new")
    program.refused(ONE, new, REJECTED)
    program.time_s += 60
    assert program.choose(ONE, new) is SCRAM
    program.refused(ONE, SCRAM, REJECTED)
    assert program.choose(ONE, new) is new


def test_a_plain_password_without_a_file_ends_the_program_at_once() -> None:
    program = Program(is_password_fixed=lambda: True, may_end=True)
    assert not program.refused(ONE, OLD, REJECTED).retriable
    with pytest.raises(ClientError) as later:
        program.choose(TWO, OLD)
    assert not later.value.retriable and not program.lines


@pytest.mark.parametrize(
    ("used", "error", "is_fixed", "ends"),
    [
        (SCRAM, REJECTED, True, True),
        (SCRAM, REJECTED, False, False),
        (Bearer(str, {}), SecretRefused("no token", FailureStage.SETTINGS), True, True),
        (Bearer(str, {}), REJECTED, True, False),
        (SCRAM, ClientError("an old certificate", FailureStage.SETTINGS), True, False),
    ],
)
def test_other_secrets_without_a_file_end_it_if_the_refusal_lasts(used, error, is_fixed, ends):
    program = Program(used, is_password_fixed=lambda: is_fixed, may_end=True)
    for _ in range(2):
        program.accepted(ONE, used)
        for _ in range(2):
            assert program.refused(ONE, used, error).retriable
            program.time_s += refusals.PATIENCE_S / 2
    assert program.refused(ONE, used, error).retriable != ends


def test_a_program_that_goes_on_promises_no_file() -> None:
    program = Program(is_password_fixed=lambda: True)
    assert program.refused(ONE, OLD, REJECTED).retriable
    assert "needs a restart" in program.lines[0] and "file" not in program.lines[0]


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
