"""Which faults a live run injects, and what it says of those that tested too little."""

import sys
from contextlib import ExitStack
from itertools import pairwise
from random import Random
from subprocess import PIPE, Popen
from unittest.mock import Mock

import pytest
import trio
import trio.testing

from cli.commands.jepsen.run import run as run_command
from jepsen.checkers.verdict import Verdict
from jepsen.clients.client import Unsuitable
from jepsen.faults import inconclusive
from jepsen.faults.evidence import Evidence
from jepsen.faults.network import between
from jepsen.faults.schedule import FaultSet
from jepsen.histories.fault_words import DEFAULT_FAULTS
from jepsen.histories.operation import HEAL, NEMESIS
from jepsen.links.kinds import KINDS
from jepsen.links.links import CLIENT as CLIENT_NODE
from jepsen.links.links import Links
from jepsen.live import not_tried, runner, runs
from jepsen.live.nemesis import LiveNemesis
from jepsen.live.not_tried import NOT_TRIED
from jepsen.live.runner import LivePlan, LiveRun
from jepsen.live.user_errors import failover_of
from jepsen.plugins import deadlines
from jepsen.plugins.options import configured
from jepsen.reports.fault_windows import windows
from jepsen.systems import SYSTEMS
from jepsen.systems.processes import Processes
from jepsen.workloads.register import RegisterWorkload
from raftlog import free_ports
from tests.kits.memory_system import LEADER, MemorySystem


class BusyLinks(Links):
    def __init__(self):
        super().__init__()
        self._lacks, self.cuts, self._hits = {}, [], 0

    def _apply(self):
        self.cuts.append(self._all("cut"))

    def hits(self, effect, links):
        self._hits += 1
        return self._hits


class VirtualRun(LiveRun):
    """The nemesis alone, on trio's virtual clock."""

    def now_ns(self):
        return round(trio.current_time() * 1e9)

    async def _takes_writes(self):
        await trio.lowlevel.checkpoint()

    _clients_work = _takes_writes

    def fault_begins(self):
        self._working.set()


@pytest.fixture(autouse=True)
def without_threads(monkeypatch):
    async def call(function, *arguments, **how):
        await trio.lowlevel.checkpoint()
        return function(*arguments)

    monkeypatch.setattr(trio.to_thread, "run_sync", call)
    monkeypatch.setattr(deadlines, "in_thread", lambda what, seconds, call: call())


def ran(faults, limit_s=20, seed=1, system=None, **options):
    """Returns the faults of a run, and its figures."""
    system, history = system or MemorySystem(links=BusyLinks()), []
    run = VirtualRun(
        LivePlan(faults, limit_s, seed, **options), system, RegisterWorkload(), history.append
    )
    trio.run(run._disturb, clock=trio.testing.MockClock(autojump_threshold=0))
    assert {op.process for op in history} <= {NEMESIS}
    return windows(history), run.figures()


def to_author(advice):
    return advice.text(is_built_in=False)


@pytest.fixture
def leaderless(monkeypatch):
    monkeypatch.setattr(MemorySystem, "leader", lambda self: None)


@pytest.fixture
def on_a_network(monkeypatch):
    monkeypatch.setattr(runner, "Processes", MemorySystem)


@pytest.mark.usefixtures("on_a_network", "leaderless")
def test_a_default_run_has_each_fault_and_a_partition_alone_as_if_they_were_named():
    (option,) = (each for each in run_command.params if each.name == "nemeses")
    names = option.default.split(",")
    for seed in range(40):
        faults, figures = ran(names, 10, seed, are_named=False)
        assert faults == ran(names, 10, seed)[0]
        assert {each.fault for each in faults} == set(names)
        assert faults[0].fault == "partition" and faults[0].ended < faults[1].begun
        assert inconclusive.UNTESTED not in figures


@pytest.mark.usefixtures("on_a_network", "leaderless")
@pytest.mark.parametrize("each_s", [None, 5])
@pytest.mark.parametrize("idle", ["cut", "slow"])
def test_of_the_default_faults_only_the_partition_must_have_an_effect(idle, each_s):
    class IdlePeers(BusyLinks):
        def hits(self, effect, links):
            is_idle = effect == idle and all(CLIENT_NODE not in link for link in links)
            return 0 if is_idle else super().hits(effect, links)

    for seed in range(15):
        system = Immortal(links=IdlePeers())
        _, figures = ran(DEFAULT_FAULTS, 30, seed, system, are_named=False, each_s=each_s)
        doubts = [inconclusive.NO_PARTITION.message] if idle == "cut" else None
        assert figures.get(inconclusive.UNTESTED) == doubts and figures["no effect"]


@pytest.mark.usefixtures("leaderless")
def test_a_first_partition_without_an_effect_is_made_up_for():
    class Late(BusyLinks):
        def hits(self, effect, links):
            return super().hits(effect, links) if trio.current_time() > 15 else 0

    _, figures = ran(["partition"], system=MemorySystem(links=Late()))
    first, *_, last = figures["effects"]
    assert (first["had_effect"], last["had_effect"], last["targets"][0]) == (False, True, "all")
    assert inconclusive.UNTESTED not in figures


@pytest.mark.parametrize("name", sorted(SYSTEMS.keys() - {"postgres"}))
def test_a_built_in_cluster_states_its_failover_time_and_its_leaders(name):
    adapter = SYSTEMS[name]
    assert failover_of(adapter)
    assert adapter.leader is not Processes.leader or hasattr(adapter, "current_leaders")


def test_only_the_author_of_an_adapter_gets_advice_about_it(tmp_path):
    class Mine(SYSTEMS["quorate"]):
        pass

    for adapter in (SYSTEMS["quorate"], Mine):
        system = configured(adapter, {"tiered": "false"})(tmp_path)
        system.stop()
        run = LiveRun(LivePlan(["kill"], 1, 1), system, RegisterWorkload(), [].append)
        run.saw("kill", [1], 0, Evidence(False, "still there"))
        assert str(run.figures()).count("adapter") == (3 if adapter is Mine else 0)


def test_a_fault_that_the_time_limit_has_left_no_effect_is_repeated():
    class Idle(BusyLinks):
        def hits(self, effect, links):
            return int(trio.current_time())

    (first, *_), _ = ran(["slow"])
    limit_s = first.begun / 1e9 + 1e-6
    _, figures = ran(["slow"], limit_s, system=MemorySystem(links=Idle()))
    assert [row["had_effect"] for row in figures["effects"]] == [False, True]


def test_a_named_fault_that_never_ran_is_doubted():
    run = LiveRun(LivePlan(["kill"], 1, 1), MemorySystem(), RegisterWorkload(), [].append)
    verdict = Verdict(True, figures=run.figures())
    runs._doubt_faults(verdict, ["kill"])
    assert verdict.valid is None
    assert "kill never ran: run again without --fail-fast" in verdict.doubts()


class Immortal(MemorySystem):
    """Its `kill` and `pause` do not reach its processes."""

    def process_state(self, node):
        return "running"


@pytest.mark.usefixtures("leaderless")
@pytest.mark.parametrize("fault", ["kill", "pause"])
@pytest.mark.parametrize("each_s", [None, 5])
def test_a_named_fault_that_stops_no_process_is_doubted_whatever_the_others_did(fault, each_s):
    system = Immortal(links=BusyLinks())
    _, figures = ran([fault, "partition"], system=system, each_s=each_s)
    assert any(row["had_effect"] for row in figures["effects"])
    assert figures[inconclusive.UNTESTED] == [to_author(inconclusive.stopped_nothing(fault))]


class Electing(MemorySystem):
    """Another node leads while the leader has been cut off for ten seconds."""

    failover_s = 10

    def leader(self):
        if not self.links.cuts or set(self.links.cuts[-1]) != set(between([LEADER], [1, 3])):
            self.whole_s = trio.current_time()
        return LEADER if trio.current_time() - self.whole_s < 10 else 1


class Replacing(MemorySystem):
    """The next node takes over once the leader has been down or cut off for `takes_s`."""

    def __init__(self, takes_s, failover_s=None):
        super().__init__(links=BusyLinks())
        self.takes_s, self.failover_s, self.leaders = takes_s, failover_s, [LEADER]
        self._lost_at = None
        self.links._apply = self._elect

    def is_isolated(self, node):
        return node in self.down | self.links.cut_off(self.nodes)

    def _elect(self):
        now, leader = trio.current_time(), self.leaders[-1]
        if self._lost_at is not None and now - self._lost_at >= self.takes_s:
            self.leaders.append(leader := leader % 3 + 1)
            self._lost_at = None
        if [node for node in self.nodes if self.is_isolated(node)] != [leader]:
            self._lost_at = None
        elif self._lost_at is None:
            self._lost_at = now

    def leader(self):
        self._elect()
        return self.leaders[-1]

    def kill(self, node):
        super().kill(node)
        self._elect()

    pause = kill

    def heal(self):
        super().heal()
        self._elect()


def lacks_failover(figures):
    return "outlasted a failover" in str(figures.get(inconclusive.UNTESTED))


@pytest.mark.parametrize("stated_s", [None, 2])
@pytest.mark.parametrize("fault", ["partition", "pause", "pause:one", "partition:minority"])
def test_one_fault_goes_on_until_well_after_a_late_failover(fault, stated_s):
    faults, figures = ran([fault], 1, system=Replacing(takes_s=11.5, failover_s=stated_s), pace=4)
    assert max(each.ended - each.begun for each in faults) / 1e9 == pytest.approx(24)
    assert "pause:one" not in figures.get(NOT_TRIED, "")
    assert not lacks_failover(figures)


@pytest.mark.parametrize("fault", ["partition", "pause"])
def test_a_failover_is_awaited_once_and_not_for_ever(fault):
    faults, figures = ran([fault], 10, system=Replacing(takes_s=1000))
    assert [s for each in faults if (s := round((each.ended - each.begun) / 1e9)) > 8] == [30]
    assert to_author(inconclusive.no_failover(f"{fault}:one")) in figures[inconclusive.UNTESTED]


@pytest.mark.parametrize(
    ("faults", "each_s", "stated_s", "is_doubted"),
    [
        ("partition:one", 8, None, True),
        ("partition:one", 8, 2, True),
        ("partition:one", 12, None, False),
        ("pause:one", 8, 10, True),
        ("pause:one", 12, 10, False),
        ("partition pause", 12, None, False),
        ("partition:bridge", 8, 10, True),
        ("partition:bridge", 12, 10, False),
        ("partition:bridge", 12, None, True),
        ("partition:all pause:majority partition:clients", 1, 10, False),
        ("kill:one", 1, 10, False),
    ],
)
def test_a_given_duration_has_to_outlast_a_failover(faults, each_s, stated_s, is_doubted):
    for seed in range(5):
        system = Replacing(takes_s=10, failover_s=stated_s)
        _, figures = ran(faults.split(), None, seed, system, each_s=each_s)
        assert lacks_failover(figures) == is_doubted


def test_a_new_leader_after_a_kill_is_no_failover_under_a_pause():
    class Restarting(Replacing):
        def terminate(self, node):
            self.leaders.append(self.leaders[-1] % 3 + 1)

    system = Restarting(takes_s=10)
    _, figures = ran(["restart", "pause:one", "restart"], system=system, each_s=5)
    assert len(system.leaders) == 3 and lacks_failover(figures)


def test_an_adapter_may_learn_of_the_failover_only_after_the_heal():
    class AskingTheFormer(Replacing):
        def leader(self):
            leader = super().leader()
            return LEADER if self.is_isolated(LEADER) else leader

    _, figures = ran(["partition:one"], system=AskingTheFormer(takes_s=3), each_s=5)
    assert not lacks_failover(figures)


def test_without_one_leader_the_failover_test_hits_the_leader_of_a_partition():
    class Brokers(Replacing):
        def current_leaders(self):
            return {"orders-0": Replacing.leader(self)}

        def leader(self):
            return None

    for seed in range(5):
        _, figures = ran(["pause:one"], None, seed, Brokers(takes_s=3), each_s=5)
        assert not lacks_failover(figures)


def test_a_stated_failover_time_isolates_the_leader_for_three_times_as_long():
    system = Electing(links=BusyLinks())
    (first, *_), figures = ran(["partition"], limit_s=5, system=system, pace=4)
    assert (first.ended - first.begun) / 1e9 == pytest.approx(30)
    assert system.links.cuts[0] == set(between([LEADER], [1, 3]))
    assert figures.keys().isdisjoint([inconclusive.LEADERS, inconclusive.UNTESTED])


@pytest.mark.parametrize("seed", range(5))
def test_a_long_first_partition_takes_nothing_from_the_random_faults(seed, monkeypatch):
    monkeypatch.setattr(runner, "aimed_faults", lambda *_: [])
    monkeypatch.setattr(runner, "sequences", lambda *_, **__: [])
    names, system = ["kill", "pause", "partition"], Electing(links=BusyLinks())
    (_, *stated), _ = ran(names, 30, seed, system, are_named=False)
    (_, *plain), _ = ran(names, 30, seed, are_named=False)
    assert [each.fault for each in stated] == [each.fault for each in plain] != []


def test_aimed_faults_come_alone_and_within_the_time_limit():
    system = Replacing(takes_s=1, failover_s=2)
    (first, *others), figures = ran(["kill", "pause", "partition"], 30, system=system)
    aimed = [(row["fault"], row["targets"]) for row in figures["effects"][1:5]]
    _, second, third, *_ = system.leaders
    assert aimed[0][1][:2] == ["unheard", second]
    assert aimed[1][1][0] == "bridge" and aimed[1][1][-1] == third
    assert aimed[2:] == [("pause", [third]), ("kill", [1, 2, 3])]
    assert all(one.ended < following.begun for one, following in pairwise(others[:5]))
    assert others[-1].ended - first.ended <= 30.001e9


@pytest.mark.parametrize(("failover_s", "stated_s"), [(2, 2), (12, 12), (12, None)])
def test_without_a_time_limit_all_aimed_faults_run_and_then_random_ones(failover_s, stated_s):
    system = Replacing(takes_s=failover_s - 0.5, failover_s=stated_s)
    (_, *others), figures = ran(["kill", "pause", "partition"], None, system=system)
    assert [row["targets"][0] for row in figures["effects"][1:3]] == ["unheard", "bridge"]
    lasted_s = [(each.ended - each.begun) / 1e9 for each in others]
    assert lasted_s[:4] == pytest.approx([2 * failover_s] * 3 + [1])
    assert len(others) > 4
    assert "aimed" not in figures[NOT_TRIED] and inconclusive.UNTESTED not in figures


@pytest.mark.parametrize(("names", "first"), [(["kill", "pause"], "pause"), (["kill"], "kill")])
def test_the_leader_dies_twice_while_a_follower_is_behind(names, first):
    faults, figures = ran(names, None)
    pairs = [pair for pair in pairwise(faults) if pair[1].begun - pair[0].begun == 2e9][-2:]
    pairs = [(one, other) for one, other in pairs if one.ended == other.ended]
    found = [(one.fault, one.whom, other.fault, other.whom) for one, other in pairs]
    assert found == [(first, [LEADER - 1], "kill", [LEADER])] * 2
    assert not_tried.NO_WRITE_IN_SEQUENCE in figures[NOT_TRIED]


@pytest.mark.parametrize("options", [{"limit_s": 5}, {"each_s": 1}])
def test_a_sequence_that_is_left_out_is_named(options):
    assert not_tried.NO_SEQUENCE in ran(["kill"], **options)[1][NOT_TRIED]


@pytest.mark.parametrize(
    ("options", "aimed", "reason"),
    [
        ({"limit_s": 30}, "partition:unheard, partition:bridge, pause:one", not_tried.NO_TIME),
        ({"limit_s": 90}, "pause:one", not_tried.NO_TIME),
        ({"pace": 4}, "partition:unheard, partition:bridge, pause:one", not_tried.HURRIED),
        ({"each_s": 30}, "partition:unheard, partition:bridge, pause:one", not_tried.IN_TURN),
    ],
)
def test_aimed_faults_that_are_left_out_are_named(options, aimed, reason):
    system = Replacing(takes_s=11, failover_s=12)
    _, figures = ran(["partition", "pause"], system=system, **{"limit_s": None} | options)
    assert figures[NOT_TRIED].startswith(f"the aimed faults {aimed} {reason};")


@pytest.mark.parametrize(("typed_s", "waits_s"), [(None, 60), (60, 60), (180, 180), (1, 40)])
def test_clients_wait_for_the_start_timeout_after_the_last_heal(typed_s, waits_s):
    plan = LivePlan(["kill"], None, 1, start_timeout_s=typed_s)
    assert LiveRun(plan, MemorySystem(), RegisterWorkload(), [].append).recovery_s == waits_s


def test_clients_wait_for_no_start_in_a_run_without_faults():
    run = LiveRun(LivePlan([], None, 1), MemorySystem(), RegisterWorkload(), [].append)
    assert run.recovery_s == 40


@pytest.mark.parametrize(
    ("faults", "since_heal_s", "anomaly", "stops"),
    [
        (["kill"], 59, "stuck", False),
        (["kill"], 61, "stuck", True),
        (["kill"], 1, "lost", True),
        ([], 21, "stuck", True),
    ],
)
def test_a_run_that_fails_fast_lets_a_slow_system_recover(faults, since_heal_s, anomaly, stops):
    plan = LivePlan(faults, None, 1, fail_fast=True)
    run = LiveRun(plan, MemorySystem(), RegisterWorkload(), [].append)
    run.now_ns = lambda: 0
    run._done_to_nodes(HEAL, "all")
    run.now_ns = lambda: since_heal_s * 10**9
    run._enough = Mock()
    run._found({anomaly: 1})
    assert run._enough.cancel.called == (anomaly in run.progress.anomalies) == stops


def test_the_figures_name_the_faults_that_ran_and_the_others():
    system = Electing(links=BusyLinks())
    _, figures = ran(["kill", "pause:one", "partition"], 0.01, system=system, are_named=False)
    assert figures["faults that ran"] == "partition, kill"
    assert figures["faults not run"] == "pause:one"


def test_a_run_without_another_leader_names_each():
    _, figures = ran(["kill:one"])
    assert figures[inconclusive.LEADERS] == to_author(inconclusive.SAME_LEADERS)
    assert "--each" in to_author(inconclusive.SAME_LEADERS)


def test_a_failover_time_needs_a_leader():
    system = Electing(links=BusyLinks())
    system.leader = lambda: None
    _, figures = ran(["partition"], system=system)
    assert figures[inconclusive.UNTESTED] == [to_author(inconclusive.NO_LEADER)]
    assert figures[inconclusive.LEADERS] == to_author(inconclusive.UNKNOWN_LEADERS)


@pytest.mark.parametrize("leader", ["2", 0, "127.0.0.1:27017"])
def test_a_leader_is_one_of_the_nodes(leader):
    system = Electing(links=BusyLinks())
    system.leader = lambda: leader
    with pytest.raises(Unsuitable, match=r"leader\(\) returned .* not one of the nodes 1, 2, 3"):
        ran(["partition"], system=system)


@pytest.mark.parametrize("seconds", ["10", 0, float("nan"), True, 10_000])
def test_a_failover_time_is_seconds(seconds):
    system = MemorySystem()
    system.failover_s = seconds
    with pytest.raises(Unsuitable, match="failover_s"):
        failover_of(system)


SERVER = """
server = socket.create_server(ADDRESS)
print(flush=True)
for _ in range(2):
    server.accept()[0].close()
"""
CLIENT = "input(); socket.create_connection(ADDRESS).recv(1)"


@pytest.mark.parametrize("kind", KINDS)
def test_nodes_that_bypass_the_links_are_noticed(kind):
    if why := KINDS[kind].missing():
        pytest.skip(why)
    with KINDS[kind].between(3) as links, ExitStack() as processes:
        system, (port,) = MemorySystem(links=links), free_ports.pick(1)

        def start(node, program, host):
            program = f"import socket; ADDRESS = {host, port}\n{program}"
            command = [*(links.enter(node) if node else ()), sys.executable, "-S", "-c", program]
            process = processes.enter_context(Popen(command, stdin=PIPE, stdout=PIPE))
            processes.callback(process.kill)
            if node:
                links.started(node, process.pid)
            return process

        def is_noticed(*faults):
            run = LiveRun(LivePlan(faults, 1, 1), system, RegisterWorkload(), [].append)
            return to_author(inconclusive.BYPASSED) in run.figures()[inconclusive.UNTESTED]

        start(2, SERVER, links.listens(2)).stdout.readline()
        links.publish(2, port)
        start(None, CLIENT, links.address(2)).communicate(b"\n", timeout=60)
        assert is_noticed("kill", "partition")
        assert not is_noticed("kill", "partition:clients")
        start(1, CLIENT, links.address(2)).communicate(b"\n", timeout=60)
        assert not is_noticed("kill", "partition")


def test_overlapping_faults_are_aimed_without_asking_nodes_that_are_down():
    asked = []
    system = MemorySystem(links=BusyLinks())
    system.leader = lambda: asked.append(set(system.down)) or LEADER
    names = ["pause:all", "partition:clients", "kill:one"]
    trio.run(LiveNemesis(system, names, Random(1), lambda *_: None).run, [FaultSet(0, names, 0)])
    assert asked == [set()]
