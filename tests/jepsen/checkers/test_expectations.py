"""A run is only valid if it has tested something, and if the service has come back."""

from types import SimpleNamespace

import pytest

from jepsen.adapter import Expects, Failed, Op, Register, Verdict
from jepsen.clients.client import number_in
from jepsen.live import runs
from jepsen.workloads import WORKLOADS, judging
from jepsen.workloads.workers import Awaited
from tests.jepsen.checkers.histories import history
from tests.jepsen.checkers.timed_histories import HEAL, KILL
from tests.jepsen.checkers.timed_histories import history as timed

SENT = '0 ok send [["send", 0, [0, 1]], ["send", 0, [1, 2]]]'
BOTH = '[["poll", {"0": [[0, 1], [1, 2]]}]]'
FINAL = f"9 ok assign [0]; 9 ok poll {BOTH}"
SHOP = Expects(writes=["order"], reads=["list"])


def call(at, outcome, what, process=1):
    return f"{at} {process} invoke {what}; {at} {process} {outcome} {what}"


def judged(workload, *parts):
    return judging.judge(list(timed(";".join(parts))), workload)


def own(expects):
    return SimpleNamespace(expects=expects, judge=lambda _: Verdict(valid=True))


@pytest.mark.parametrize("name", WORKLOADS)
def test_each_workload_declares_its_writes(name):
    assert WORKLOADS[name]().expects.writes


@pytest.mark.parametrize(
    ("workload", "text", "doubts"),
    [
        ("queue", f"{SENT}; {FINAL}", []),
        ("queue", f'1 fail send [["send", 3, 1]]; {SENT}; {FINAL}', ["key 3 took no write"]),
        ("subscribe", f"1 ok subscribe [0]; {SENT}; 1 ok poll {BOTH}; {FINAL}", []),
        (
            "subscribe",
            f"1 ok subscribe [0]; {SENT}; {FINAL}",
            ["no member of the group got a record"],
        ),
        (
            "register",
            "0 ok write [1, 2]; 0 ok read [1, 2]; 0 fail cas [1, [2, 3]]",
            ["no cas succeeded"],
        ),
    ],
)
def test_a_verdict_names_what_is_missing(workload, text, doubts):
    verdict = runs.judge(history(text), workload)
    assert (verdict.valid, verdict.doubts()) == (None if doubts else True, doubts)


@pytest.mark.parametrize(
    ("expects", "order", "list_", "valid"),
    [
        (None, "ok", "ok", True),
        (None, "fail", "fail", False),
        (None, "fail", "ok", None),
        (SHOP, "ok", "ok", True),
        (SHOP, "fail", "ok", False),
        (SHOP, "ok", "fail", False),
    ],
)
def test_a_service_must_come_back_whatever_its_operations_are_called(expects, order, list_, valid):
    after = [f"{call(at, order, 'order')}; {call(at, list_, 'list')}" for at in range(7, 40)]
    before = call(1, "ok", "order"), call(1, "ok", "list")
    assert judged(own(expects), *before, KILL, HEAL, *after).valid is valid


def test_a_lock_must_be_given_out_again():
    before = call(1, "ok", "acquire 1"), call(1, "ok", "use 1"), KILL, HEAL
    refused = [call(at, "fail", "acquire", 2) for at in range(8, 40)]
    assert list(judged(WORKLOADS["lock"](), *before, *refused).anomalies) == ["stuck"]
    assert judged(WORKLOADS["lock"](), *before, call(7, "ok", "acquire 2", 3), *refused).valid


@pytest.mark.parametrize(
    ("fault", "at", "valid"),
    [([], 7.1, False), ([], 9, True), ([KILL], 7.1, True), ([KILL, HEAL], 7.1, False)],
)
def test_only_a_fault_or_an_expiry_excuses_two_holders(fault, at, valid):
    second = call(at, "ok", "acquire 2", 2), call(at, "ok", "use 2", 2)
    parts = *fault, call(7, "ok", "acquire 1"), *second, call(10, "fail", "use 1")
    verdict = judged(WORKLOADS["lock"](), *parts)
    assert (verdict.valid, "broken-lease" not in verdict.anomalies) == (valid, valid)


def test_clients_go_on_until_each_partition_has_taken_a_write_after_the_heal():
    expects = WORKLOADS["queue"]().expects
    awaited = Awaited(expects)
    for is_healed in False, True:
        for key in expects.keys:
            assert not awaited.is_over()
            wanted = "send", [["send", key, 1]]
            awaited.note(Op("ok", 0, *wanted), wanted, is_healed=is_healed)
    assert awaited.is_over()


def test_every_final_reader_gets_the_start_of_a_log():
    text = f'{SENT}; {FINAL}; 8 ok assign [0]; 8 ok poll [["poll", {{"0": [[1, 2]]}}]]'
    assert list(runs.judge(history(text), "queue").anomalies) == ["poll-skip"]


@pytest.mark.parametrize("data", [None, b"", b"\xff", b"1 ", b"1_0", b"9" * 20, "\u00b2"])
def test_a_garbled_record_is_an_anomaly(data):
    text = f'{SENT}; 1 ok poll [["poll", {{"0": [[0, {number_in(data)}]]}}]]'
    assert "unexpected" in runs.judge(history(text), "queue").anomalies


def test_a_garbled_value_is_an_anomaly():
    keys = SimpleNamespace(get=lambda names: dict.fromkeys(names, ("{", 1)))
    with pytest.raises(Failed) as failure:
        Register(keys).invoke("read", [0, None])
    asked, failed = history("0 fail read [0, null]")
    verdict = runs.judge([asked, failed._replace(error=str(failure.value))], "register")
    assert list(verdict.anomalies) == ["wrong-answer"]


@pytest.mark.parametrize(
    ("effects", "valid"), [([None, True], True), ([None, False], None), ([None, None], None)]
)
def test_some_fault_must_have_shown_an_effect(effects, valid):
    verdict = Verdict(True, {}, {"effects": [{"had_effect": each} for each in effects]})
    runs._doubt_faults(verdict, ["kill"])
    assert verdict.valid is valid


@pytest.mark.parametrize(("last", "valid"), [("list 1", True), ("list 0", None)])
def test_a_need_must_be_met_again_after_the_heal(last, valid):
    workload = own(Expects(writes=["order"], needs={"nothing was listed": lambda op: op.value}))
    parts = call(1, "ok", "list 1"), KILL, HEAL, call(39, "ok", last), call(40, "ok", "order")
    assert judged(workload, *parts).valid is valid


GOT = call(1, "ok", "list 1")


@pytest.mark.parametrize(
    ("before", "first_write", "valid"),
    [
        pytest.param([GOT, KILL, HEAL], 7, False, id="never again"),
        pytest.param([GOT, KILL, HEAL, call(30, "ok", "list 1")], 31, True, id="late"),
        pytest.param([GOT, KILL, HEAL, call(7, "ok", "list 1")], 8, None, id="rare"),
        pytest.param([GOT, KILL, HEAL], 30, None, id="little to deliver"),
        pytest.param([GOT, KILL], 7, None, id="not healed"),
        pytest.param([GOT], 7, None, id="no fault"),
        pytest.param([KILL, HEAL], 7, None, id="never"),
        pytest.param(["0 nemesis info run", GOT, KILL, HEAL], 7, None, id="still running"),
    ],
)
def test_a_delivery_that_a_fault_has_ended_for_good_is_stuck(before, first_write, valid):
    workload = own(Expects(writes=["order"], needs={"nothing was listed": lambda op: op.value}))
    verdict = judged(workload, *before, *(call(at, "ok", "order") for at in range(first_write, 40)))
    assert (verdict.valid, "stuck" in verdict.anomalies) == (valid, valid is False)


@pytest.mark.parametrize(("way", "is_stuck"), [("subscribe", True), ("assign", False)])
def test_a_group_without_members_is_not_stuck(way, is_stuck):
    before = [call(1, "ok", each) for each in ("subscribe [0]", f"poll {BOTH}", f"{way} [0]")]
    sends = [call(at, "ok", f'send [["send", 0, [{at}, {at}]]]', 2) for at in range(7, 40)]
    workload = own(WORKLOADS["subscribe"]().expects)
    verdict = judged(workload, *before, KILL, HEAL, *sends, call(40, "ok", 'poll [["poll", {}]]'))
    assert (verdict.valid, "stuck" in verdict.anomalies) == (False if is_stuck else None, is_stuck)
