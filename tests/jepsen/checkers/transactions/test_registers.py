from random import Random

import pytest

from jepsen.checkers.transactions import long_fork, registers
from jepsen.checkers.transactions.isolation import MODELS
from jepsen.checkers.transactions.registers import judge
from tests.jepsen.checkers.transactions.serial_orders import _guessed, _serial
from tests.jepsen.checkers.transactions.store import Store, written


def on_registers(history):
    """Each append replaces the value, so a read returns the last value of its list."""

    def part(f, key, value):
        return ["w", key, value] if f == "append" else ["r", key, value[-1] if value else None]

    return [op._replace(value=[part(*each) for each in op.value]) for op in history]


def rounds(text):
    return on_registers(written(*text.split(",")))


@pytest.mark.parametrize(
    "bad, good, name, weakest",
    [
        ("rx1", "rx", "garbage-read", "read-uncommitted"),
        ("ax1 ! | rx1", "ax1 ? | rx1", "G1a", "read-committed"),
        ("ax1 ax2 | rx1", "ax1 ax2 | rx2", "G1b", "read-committed"),
        ("rx1 ax1", "rx ax1", "future-read", "read-committed"),
        ("ax1 ry1 | ay1 rx1", "ax1 ry | ay1 rx1", "G1c", "read-committed"),
        ("ax1 rx", "ax1 rx1", "internal", "snapshot-isolation"),
        ("rx ax1 | rx ax2", "rx ax1 | rx1 ax2", "lost-update", "snapshot-isolation"),
        ("ax1 ay1 | rx ry1", "ax1 ay1 | rx1 ry1", "G-single", "snapshot-isolation"),
        ("rx ay1 | ry ax1", "rx ay1 | ry1 ax1", "G2-item", "serializable"),
        (
            "@0 ax1, @0 ax2, @0 rx1",
            "@0 ax1, @0 ax2, @0 rx2",
            "G-single-process",
            "strong-session-snapshot-isolation",
        ),
        ("ax1, ax2, rx1", "ax1 | ax2, rx1", "G-single-realtime", "strong-snapshot-isolation"),
        ("ax1 | ax2, rx1, rx2", "ax1 | ax2 ~, rx1, rx2", "cyclic-versions", "strict-serializable"),
    ],
)
def test_each_anomaly_and_the_weakest_model_that_forbids_it(bad, good, name, weakest):
    assert judge(rounds(good)).valid
    assert name in judge(rounds(bad)).anomalies
    assert name in judge(rounds(bad), model=weakest).anomalies
    for model in ("read-uncommitted", "read-committed", "snapshot-isolation", "serializable"):
        if MODELS[model] < MODELS[weakest]:
            assert judge(rounds(bad), model=model).valid is not False


@pytest.mark.parametrize("direct_max", [0, registers.DIRECT_MAX])
def test_correct_stores_raise_no_alarm(direct_max, monkeypatch):
    monkeypatch.setattr(registers, "DIRECT_MAX", direct_max)
    assert judge(on_registers(Store(1).run(1000))).valid
    snapshots = on_registers(Store(1, snapshots=True).run(1000))
    assert judge(snapshots, model="strong-snapshot-isolation").valid
    assert set(judge(snapshots, model="serializable").anomalies) == {"G2-item"}


def test_junctions_change_no_verdict_and_every_alarm_is_true(monkeypatch):
    random, alarms = Random(1), 0
    for _ in range(300):
        lists = _guessed(random)
        found = []
        for direct_max in (0, 1000):
            monkeypatch.setattr(registers, "DIRECT_MAX", direct_max)
            found.append(judge(on_registers(lists)).valid)
        assert found[0] == found[1], lists
        if found[0] is False:
            alarms += 1
            assert not _serial(lists, times=True), lists
    assert alarms > 100


def test_many_readers_and_writers_of_a_key_have_few_edges():
    register = registers.Register("x")
    register.readers[None] = list(range(200))
    register.writer = {value: value for value in range(100, 300)}
    assert len(list(register.edges(iter([300])))) < 1000


@pytest.mark.parametrize(
    "text, names",
    [
        ("ax1 | ay1 | rx ry | rx1 ry | ry1 rx1", set()),
        ("ax1 | ay1 | rx ry | rx1 ry | ry1 rx | rx1 ry1", {"long-fork"}),
        ("ax1 ! | rx1 ry", {"G1a"}),
        ("ax1 | rx2 ry", {"garbage-read"}),
    ],
)
def test_long_fork(text, names):
    verdict = long_fork.judge(rounds(text))
    assert (verdict.valid, set(verdict.anomalies)) == (not names, names)


@pytest.mark.parametrize(
    "checker, text",
    [(long_fork, "ax1 | ax2"), (long_fork, "rx ry | ry rz"), (registers, "ax1 | ax1")],
)
def test_what_cannot_be_checked_is_refused(checker, text):
    with pytest.raises(ValueError, match=r"is (written|read)"):
        checker.judge(rounds(text))
