"""A broker that is given by commands, or by its address."""

from contextlib import closing

import pytest

from jepsen.clients.client import Unsuitable
from jepsen.faults import FAULTS
from jepsen.faults.inconclusive import NO_EFFECT_SEEN
from jepsen.live import runs
from jepsen.live.runner import LivePlan
from jepsen.systems.kafka_clients import KafkaClients
from partitions.clients.kafka import topics
from partitions.clients.kafka.groups.descriptions import list_groups
from partitions.clients.kafka.sockets import run
from raftlog import free_ports
from raftlog.addresses import split
from tests.kits.live.waiting import wait_for
from tests.kits.soak import first

NAME = "kafka-compatible"
RUNNING = {"bootstrap": "a.invalid:1,b.invalid:1"}


def logged(tmp_path, *names: str) -> dict[str, str]:
    return {name: f'echo {name} "$NODE" >> {tmp_path}/done' for name in names}


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ({}, "Give the command that starts a node"),
        ({"bootstrap": "a.invalid"}, "The option bootstrap"),
        ({**RUNNING, "pause": "x"}, "pause and resume must be given together"),
        ({**RUNNING, "heal": "x"}, "fault and heal must be given together"),
        ({**RUNNING, "kill": "x"}, "need start"),
        ({**RUNNING, "start": "x"}, "start needs stop"),
        ({"start": "x", "kill": "x"}, "need stop"),
        ({"start": "x", "topic-settings": "a"}, "NAME=VALUE"),
    ],
)
def test_options_that_do_not_fit_are_refused(given, reason) -> None:
    with pytest.raises(Unsuitable, match=reason):
        runs.node_count(runs.adapter_of(NAME, given), None)


@pytest.mark.parametrize(
    ("commands", "faults"),
    [
        ((), set()),
        (("start", "stop"), {"restart"}),
        (("fault", "heal"), {"command"}),
        (("start", "stop", "kill", "pause", "resume"), {"restart", "kill", "pause", "pause-kill"}),
    ],
)
def test_a_running_cluster_gets_only_the_faults_that_were_given(commands, faults) -> None:
    adapter = runs.adapter_of(NAME, RUNNING | dict.fromkeys(commands, "x"))
    allowed = {name for name in FAULTS if not adapter.refuses(name)}
    assert allowed == faults | {"kill-clients", "pause-clients"}


def test_a_command_that_fails_is_named(tmp_path) -> None:
    given = RUNNING | {"fault": "echo no such rule; exit 3", "heal": "true"}
    system = runs.adapter_of(NAME, given)(tmp_path, None, (1, 2))
    with pytest.raises(Unsuitable, match=r"fault of node 2 ended with exit code 3.*no such rule"):
        system.own_fault([2], begins=True)
    system.stop()


SLOW_FAILURE = "sleep 0.3; echo no such unit; exit 5"


def test_a_start_that_fails_slowly_ends_the_wait_for_its_node(tmp_path) -> None:
    given = {"bootstrap": f"127.0.0.1:{free_ports.pick(1)[0]}", "start": SLOW_FAILURE}
    system = runs.adapter_of(NAME, given | logged(tmp_path, "stop"))(tmp_path, None, (1,))
    with pytest.raises(Unsuitable, match=r"start of node 1 ended with exit code 5.*no such unit"):
        system.start()
    system.stop()
    assert (tmp_path / "done").read_text() == "stop 1\n"


@pytest.mark.live
@pytest.mark.guard
def test_a_start_that_fails_slowly_after_a_fault_ends_the_run(kafka, tmp_path) -> None:
    given = {"bootstrap": kafka.bootstrap, "start": SLOW_FAILURE, "stop": "true"}
    plan = LivePlan(["restart"], 1, seed=1, clients=1, each_s=0.5, pace=4)
    options = runs.RunOptions(NAME, "admin", plan, nodes=1, system_options=given)
    with pytest.raises(Unsuitable, match="start of node 1 ended with exit code 5"):
        runs.make(options, runs.new_directory(tmp_path, options), lambda progress: None)


def leftovers(clients, brokers) -> set[str]:
    with closing(clients.connect(brokers, 30)) as client:
        names = {topic.name for topic in run(client.metadata()).topics if not topic.is_internal}
        return names | {each.group for each in run(list_groups(client))[0]}


@pytest.mark.live
@pytest.mark.parametrize(
    "workload", first(1, ["subscribe", "queue", "offsets", "admin", "txn", "copy-once", "table"])
)
def test_a_running_cluster_is_left_as_it_was_found(kafka, tmp_path, workload) -> None:
    clients, brokers = KafkaClients(), [split(kafka.bootstrap)]
    with closing(clients.connect(brokers, 30)) as client:
        run(topics.create(client, f"jepsen-{workload}", 1, 1, {}))
    before = leftovers(clients, brokers)
    given = {"bootstrap": kafka.bootstrap, **logged(tmp_path, "start", "stop", "fault", "heal")}
    faults = ["command:one", "restart", "partition", "kill"]
    plan = LivePlan(faults, 1, seed=1, clients=2, each_s=0.5, pace=4)
    options = runs.RunOptions(NAME, workload, plan, nodes=1, system_options=given)
    verdict = runs.make(options, runs.new_directory(tmp_path, options), lambda progress: None)
    assert (verdict.anomalies, verdict.figures.get("left behind")) == ({}, None), verdict
    assert set(verdict.doubts()) <= {NO_EFFECT_SEEN}, "the commands only write to a file"
    assert verdict.figures["not injectable"].keys() == {"partition", "kill"}
    assert (tmp_path / "done").read_text().split("\n") == [
        "fault 1",
        "heal 1",
        "stop 1",
        "start 1",
        "",
    ]
    assert leftovers(clients, brokers) == before


@pytest.mark.live
def test_the_faults_of_offsets_aim_at_the_coordinator(kafka, tmp_path):
    system = runs.adapter_of(NAME, {"bootstrap": kafka.bootstrap})(tmp_path, None, (1,))
    try:
        system.start()
        assert system.leader() is None
        with closing(system.client("offsets", 1)):
            assert wait_for(system.leader, 30, "a coordinator") == 1
    finally:
        system.stop()
