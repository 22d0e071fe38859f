"""The suite finds each toy's bug, accepts its twin, and says what a run has not tried."""

from collections import defaultdict

import pytest

from jepsen.clients.client import Failed
from jepsen.faults import inconclusive
from jepsen.histories.fault_words import DEFAULT_FAULTS
from jepsen.histories.operation import INVOKE
from jepsen.live import not_tried
from jepsen.live.not_tried import NOT_TRIED
from jepsen.live.runner import LivePlan
from tests.jepsen.toys.catalog import TOYS
from tests.jepsen.toys.virtual import ToySystem, run, with_all_faults, with_its_fault
from tests.kits.soak import first

SEED = 1
TWINS = {
    f"{toy.client.__name__}, {toy.fault}, {toy.follows_leader=}": toy.twin()
    for toy in TOYS.values()
}
STALE_READS = TOYS["a deposed leader serves reads"]
UNTOLD_HOLDER = TOYS["a lock's holder is not told of its loss"]
FORGETFUL_QUEUE = TOYS["a queue loses unacknowledged messages"]


@pytest.mark.parametrize("plan_of", first(1, [with_all_faults, with_its_fault]))
@pytest.mark.parametrize("name", TOYS)
def test_the_bug_is_found(name, plan_of):
    toy = TOYS[name]
    verdict, _ = run(toy, plan_of(toy, SEED))
    assert verdict.valid is False
    assert toy.anomaly in verdict.anomalies


@pytest.mark.parametrize("name", TWINS)
def test_the_twin_is_valid(name):
    twin = TWINS[name]
    assert run(twin, with_its_fault(twin, SEED)).verdict.valid


def test_a_seed_gives_one_history():
    plan = LivePlan(DEFAULT_FAULTS, 10, SEED)
    assert run(STALE_READS, plan).history == run(STALE_READS, plan).history


class WithoutLeader(ToySystem):
    failover_s = None

    def leader(self):
        return None


@pytest.mark.parametrize(
    "name", ["an election ignores the logs", "a deposed leader acknowledges writes"]
)
def test_without_a_known_leader_each_node_is_aimed_at(name):
    toy = TOYS[name]
    verdict, _ = run(toy, with_its_fault(toy, SEED, rate=60), WithoutLeader)
    assert toy.anomaly in verdict.anomalies
    assert (not_tried.NO_LEADER in verdict.figures.get(NOT_TRIED, "")) == (":" not in toy.fault)


def test_without_a_known_leader_the_fault_hits_the_node_of_the_holder():
    for seed in range(3):
        plan = LivePlan(["pause:one"], 1, seed, each_s=8)
        assert run(UNTOLD_HOLDER, plan, WithoutLeader).verdict.valid is False


@pytest.mark.parametrize("limit_s", [0.5, 1.5, 2.5, 3.5, 4.5, 5.5])
def test_a_holder_lets_go_wherever_the_time_limit_falls(limit_s):
    verdict, _ = run(UNTOLD_HOLDER.twin(), LivePlan(["pause"], limit_s, SEED))
    assert verdict.valid


class Refusing(ToySystem):
    """Its clients fail for `fails_s` after the first kill."""

    fails_s = 0
    _fails_until = None

    def kill(self, node):
        self._fails_until = self._fails_until or self.cluster.clock.now + self.fails_s
        super().kill(node)

    def client(self, kind, node):
        client = super().client(kind, node)
        invoke = client.invoke

        async def refuse(f, value):
            if self.cluster.clock.now < (self._fails_until or 0):
                raise Failed("not connected")
            return await invoke(f, value)

        client.invoke = refuse
        return client


@pytest.mark.parametrize(("fails_s", "unmet"), [(50, []), (90, ["slow:one"])])
def test_a_fault_waits_for_a_working_client_until_the_start_timeout(fails_s, unmet, monkeypatch):
    monkeypatch.setattr(Refusing, "fails_s", fails_s)
    plan = LivePlan(["kill:one", "slow:one"], None, SEED, each_s=2, rate=20)
    verdict, _ = run(STALE_READS.twin(), plan, Refusing)
    said = inconclusive.met_no_client(unmet).text(is_built_in=False)
    assert (verdict.valid, verdict.doubts()) == ((None, [said]) if unmet else (True, []))


class Counting(ToySystem):
    most = 0
    """The highest number of clients that were open at once."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self._open = 0

    def client(self, kind, node):
        client = super().client(kind, node)
        self._open += 1
        Counting.most = max(Counting.most, self._open)

        async def close():
            self._open -= 1

        client.close = close
        return client


@pytest.mark.parametrize("clients", [2, 5, 9])
def test_a_given_number_of_clients_is_kept(clients, monkeypatch):
    monkeypatch.setattr(Counting, "most", 0)
    twin = STALE_READS.twin()._replace(follows_leader=True)
    run(twin, LivePlan(["partition:one"], 1, SEED, clients), Counting)
    assert Counting.most == clients


@pytest.mark.parametrize(
    ("clients", "writers", "readers"), [(None, 5, 3), (3, 3, 0), (4, 3, 1), (6, 3, 3), (9, 6, 3)]
)
def test_readers_leave_each_node_a_writer_and_the_rate_as_it_is(clients, writers, readers):
    _, history = run(STALE_READS.twin(), LivePlan([], 20, SEED, clients, rate=50))
    invoked = defaultdict(list)
    for op in history:
        if op.type == INVOKE and op.time < 20e9:
            invoked[op.process].append(op.f)
    only_read = [set(names) == {"read"} for names in invoked.values()]
    assert (only_read.count(False), only_read.count(True)) == (writers, readers)
    assert sum(map(len, invoked.values())) == pytest.approx(20 * 50, rel=0.15)


class Acknowledging(ToySystem):
    optional_operations = ()


@pytest.mark.parametrize(
    ("toy", "faults", "clients", "adapter", "line"),
    [
        (STALE_READS, ["partition:one"], None, ToySystem, None),
        (STALE_READS, ["partition:one"], 6, ToySystem, None),
        (STALE_READS, ["partition:one"], 5, ToySystem, not_tried.FEW_READERS),
        (STALE_READS, ["kill:one"], None, ToySystem, not_tried.NO_NODE_CUT_OFF),
        (STALE_READS, ["partition:all"], None, ToySystem, not_tried.NO_WRITE_DURING_CUT),
        (UNTOLD_HOLDER, ["pause:one"], None, ToySystem, None),
        (UNTOLD_HOLDER, ["slow:one"], None, ToySystem, None),
        (UNTOLD_HOLDER, [], None, ToySystem, not_tried.NO_LONG_HOLD),
        (FORGETFUL_QUEUE, ["kill:one"], None, ToySystem, None),
        (FORGETFUL_QUEUE, ["kill:one"], None, Acknowledging, not_tried.NO_ABANDONED_MESSAGE),
    ],
)
def test_a_valid_run_says_what_it_has_not_tried(toy, faults, clients, adapter, line):
    plan = LivePlan(faults, 5, SEED, clients, each_s=8 if faults else None)
    verdict, _ = run(toy.twin(), plan, adapter)
    assert verdict.valid
    assert line in verdict.figures[NOT_TRIED] if line else NOT_TRIED not in verdict.figures
