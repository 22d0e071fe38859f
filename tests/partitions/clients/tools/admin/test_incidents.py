"""Health and `can-stop` name a slow broker and a broken link, and leaders return on request."""

import pytest

from cli.exits import ExitCode
from partitions.broker.ops.health import CertificateExpiry
from partitions.broker.replicas.broken_links import LinkWatch
from partitions.broker.replicas.draining import slow_broker
from partitions.testing.network import address_of
from raftlog.metrics.pauses import Pauses
from tests.partitions.clients.tools.admin.health_reports import SECOND_US, counted, document


def wait(cluster, seconds):
    cluster.reactor.run_until(cluster.reactor.now_us() + int(seconds * SECOND_US))


@pytest.mark.parametrize(
    ("pause_ms", "processor_ms", "seconds", "cause"),
    [(800, 0, 20, "not running"), (800, 700, 20, "computing"), (800, 0, 18, ""), (500, 0, 40, "")],
)
def test_long_pauses_that_fill_a_quarter_of_a_minute_are_a_warning(
    quorate, simulated, monkeypatch, pause_ms, processor_ms, seconds, cause
):
    pauses, now_us, lines = Pauses(), simulated.reactor.now_us, []
    monkeypatch.setattr(slow_broker.log, "warning", lambda event, **_: lines.append(event))
    simulated.brokers[2].broker.slowness.start(lambda: pauses.long(now_us()))
    for _ in range(seconds):
        wait(simulated, 1)
        pauses.add(now_us(), pause_ms * 1000, processor_ms * 1000)
    wait(simulated, 11)
    code, health = document(quorate, "cluster health")
    assert (code, health["verdict"]) == (ExitCode.OK, "ok")
    if not cause:
        assert health["warnings"] == lines == []
        return
    warning, *_ = health["warnings"]
    assert warning.startswith("broker 2 is slow") and "16 s" in warning and cause in warning
    drains = {"draining": 1} if cause == "not running" else {}
    assert (counted(simulated), lines) == ({"broker_slow": 1, **drains}, ["broker slow"])
    wait(simulated, 35)
    assert counted(simulated) == drains


def test_a_clock_that_is_over_a_minute_off_is_a_warning(quorate, simulated):
    for node, seconds, words in (
        (1, -10_800, "180 min behind"),
        (2, 62, "1 min ahead"),
        (3, 600, "10"),
    ):
        simulated.brokers[node].process.wall_skew_ms = seconds * 1000
        wait(simulated, 6)
        code, health = document(quorate, "cluster health")
        (warning,) = health["warnings"]
        assert warning.startswith(f"broker {node}: its clock is {words}")
        assert (code, counted(simulated)) == (ExitCode.OK, {"clock_skew": 1})
        simulated.brokers[node].process.wall_skew_ms = 0
    simulated.brokers[1].process.wall_skew_ms = 58_000
    wait(simulated, 6)
    assert not counted(simulated)


@pytest.mark.parametrize(("end", "problem"), [(1, ""), (None, "ssl.keystore.location: unreadable")])
def test_can_stop_warns_of_that_brokers_certificate(quorate, simulated, end, problem):
    ports = [CertificateExpiry("PEER", end, None, problem)]
    simulated.brokers[2].broker.certificates = lambda: ports
    result = quorate("broker", "can-stop", "2", "--wait", "1m")
    assert result.code == ExitCode.OK and (problem or "has expired") in result.err
    assert "certificate" not in quorate("broker", "can-stop", "1").err


def test_a_broken_link_is_a_warning_that_changes_no_verdict(quorate, simulated):
    low, high = sorted({1, 2, 3} - {simulated.controller().node})
    simulated.cut_link(low, high)
    wait(simulated, 9)
    assert not counted(simulated)
    wait(simulated, 9)
    code, health = document(quorate, "cluster health")
    assert (code, health["verdict"]) == (ExitCode.OK, "ok")
    assert health["warnings"] == [
        f"broker {one} cannot connect to broker {other} (Connection timed out)"
        for one, other in ((low, high), (high, low))
    ]
    simulated.heal()
    wait(simulated, 2)
    assert not counted(simulated)


def test_can_stop_names_a_broken_link_whichever_broker_is_asked(quorate, simulated):
    simulated.run(simulated.client().create_topic("t", 3, 3))
    simulated.cut_link(1, 3)
    wait(simulated, 10)
    for node in (1, 2, 3):
        out = quorate("broker", "can-stop", str(node)).out
        assert "brokers 1 and 3 cannot connect to each other (Connection timed out)" in out
        assert "down" not in out and "caught up" not in out and "no leader" not in out
        if node != 2:
            assert f"so broker {4 - node} cannot catch up with the leader" in out
            assert f"so the replicas on broker {4 - node} cannot be checked" in out


def test_a_long_error_of_a_link_is_cut_at_a_word(quorate, simulated, monkeypatch):
    failure = property(lambda watch: lambda node: ("certificate " * 50, True))
    monkeypatch.setattr(LinkWatch, "_dial_failure", failure, raising=False)
    simulated.cut_link(1, 3)
    wait(simulated, 10)
    assert " certificate [...])" in quorate("broker", "can-stop", "2").out


@pytest.mark.parametrize("fault", ["kill", "kill two", "pause", "power off"])
def test_a_broker_that_is_down_and_returns_is_no_broken_link(simulated, fault):
    broker = simulated.brokers[3]
    if fault == "pause":
        broker.process.pause(simulated.reactor.now_us() + 20 * SECOND_US)
    else:
        if fault == "power off":
            simulated.cut_off(3)
        for node in (3, 2) if fault == "kill two" else (3,):
            simulated.brokers[node].kill()
    for second in range(36):
        if second == 20:
            simulated.heal()
            simulated.start()
        wait(simulated, 1)
        assert "broken_link" not in counted(simulated)


def test_a_broker_that_is_cut_off_from_all_others_is_not_called_down(quorate, simulated):
    node, asked = sorted({1, 2, 3} - {simulated.controller().node})
    simulated.cut_off(node)
    wait(simulated, 20)
    code, status = document(quorate, f"cluster status -b {address_of(asked)}")
    assert code == ExitCode.FAILED
    assert status["reasons"][0] == f"broker {node}: running, but cut off from the other brokers"
    assert [each.partition(" cannot")[0] for each in status["warnings"]] == [f"broker {node}"] * 2
    simulated.brokers[node].kill()
    _, status = document(quorate, f"cluster status -b {address_of(asked)}")
    assert status["reasons"][0].startswith(f"broker {node}: down") and not status["warnings"]


def test_leaders_return_on_request_and_no_replica_moves(quorate, simulated):
    def leaders():
        return sorted([simulated.leader("t", number).node for number in range(3)])

    def replicas():
        topic = simulated.brokers[2].broker.metadata.image.topic("t")
        return [each.replicas for each in topic.partitions]

    simulated.run(simulated.client().create_topic("t", 3, 3))
    before, words = replicas(), "cluster balance --leaders-only"
    simulated.run(simulated.brokers[1].stop())
    wait(simulated, 1)
    refused = quorate(*words.split())
    assert refused.code == ExitCode.FAILED and "node 1" in refused.out
    simulated.start()
    wait(simulated, 5)
    planned = document(quorate, f"{words} --dry-run")[1]
    assert (planned["partitions_to_change"], planned["partitions_changed"]) == (1, 0)
    assert planned["brokers"][0] == {"id": 1, "before": {"leaders": 0}, "after": {"leaders": 1}}
    assert 1 not in leaders()
    assert document(quorate, words) == (ExitCode.OK, planned | {"partitions_changed": 1})
    assert (leaders(), replicas()) == ([1, 2, 3], before)
    assert document(quorate, words)[1]["partitions_to_change"] == 0
    assert quorate(*words.split(), "--sample", "5").code == ExitCode.USAGE
