"""The plans of the reconciler, on a model of brokers with disks."""

from random import Random

import pytest

from metadata.cluster import records as r
from metadata.cluster.decisions.partitions import reassign
from metadata.cluster.decisions.pending_operations import request_operation
from metadata.cluster.image import apply_records
from metadata.cluster.reconciling import moves
from metadata.cluster.reconciling.history import STALLED_US, ReconcilerHistory
from metadata.cluster.reconciling.moves import MOVES_MAX, RE_REPLICATIONS_MAX, nodes_of
from metadata.cluster.reconciling.plan import ReconcilerPlan
from metadata.cluster.reconciling.situation import (
    BalancingSettings,
    BrokerReport,
    ClusterSituation,
    DiskState,
    LedPartition,
)
from tests.kits.metadata.samples import replica
from tests.metadata.cluster.decisions.voters import image

TOPIC, FIRST = b"t" * 16, ("t", 0)
TOTAL, MINIMUM = 1000, 20


class Model:
    """Five brokers with automatic balancing. Partition n has the group n + 1."""

    def __init__(self, layout, sizes=None, down=(), used=None):
        self.image, self.sizes = image(1, 2, 3, brokers=5), sizes or [1] * len(layout)
        self.used, self.damaged, self.behind = used or {}, set(), set()
        self.voters = {}  # by group, where the leader has changed them during a move
        self.apply(
            *[r.BrokerUnfenced(node, node) for node in range(1, 6) if node not in down],
            r.TopicCreated(TOPIC, "t"),
            *[
                r.PartitionAssigned(TOPIC, at, at + 1, tuple(map(replica, nodes)), 0)
                for at, nodes in enumerate(layout)
            ],
        )

    def apply(self, *records):
        self.image = apply_records(self.image, records, self.image.position)[0]

    def operation(self, kind, node):
        self.apply(*request_operation(self.image, kind, node, -1).records)

    @property
    def partitions(self):
        return self.image.topics[TOPIC].partitions

    def free(self, node):
        held = [x.group - 1 for x in self.partitions if node in nodes_of(x.former or x.replicas)]
        return TOTAL - self.used.get(node, 0) - sum(self.sizes[at] for at in held)

    def plan(self, is_enabled=True, **known):
        live = {broker.node for broker in self.image.unfenced()}
        led = []
        for each, size in zip(self.partitions, self.sizes, strict=True):
            voters = self.voters.get(each.group) or set(nodes_of(each.former or each.replicas))
            good = voters & live - self.behind - self.damaged
            if 2 * len(voters & live - self.damaged) > len(voters):
                led.append(LedPartition(each.group, size, tuple(good), tuple(voters - good)))
        reports = {
            node: BrokerReport(
                DiskState(TOTAL, self.free(node), MINIMUM, self.free(node) < MINIMUM),
                tuple(led),
                (1,) if node in self.damaged else (),
            )
            for node in live
        }
        return ReconcilerPlan(
            ClusterSituation(self.image, BalancingSettings(is_enabled), reports, **known)
        )

    def step(self, **known):
        plan = self.plan(**known)
        self.apply(*plan.decision(self.image).records)
        return plan.moves.assignments

    def settle(self):
        for at, each in enumerate(self.partitions):
            self.apply(r.PartitionHistory(TOPIC, at, each.assignment_epoch, (), 1))


@pytest.mark.parametrize("seed", range(60))
def test_moves_fit_and_come_to_rest(seed):
    random = Random(seed)
    layout = [random.sample(range(1, 6), random.choice((1, 3))) for _ in range(12)]
    model = Model(layout, [random.choice((0, 5, 30, 90)) for _ in layout])
    model.used = {n: max(0, model.free(n) - random.choice((5, 150, 320, 900))) for n in range(1, 6)}
    for _ in range(12):
        has_operations = bool(model.image.wishes)
        if not model.step(may_be_uneven=True) and not has_operations:
            return
        for node in range(1, 6):
            coming = [
                model.sizes[x.group - 1] for x in model.partitions if replica(node) in x.adding
            ]
            assert not coming or model.free(node) - sum(coming) >= MINIMUM
        model.settle()
    pytest.fail("the replicas swing back and forth")


def test_a_damaged_replica_stays_while_only_half_are_healthy():
    model = Model([(1, 2, 3, 4)])
    model.damaged = {4}
    model.behind = {3}
    assert not model.step()
    model.behind = set()
    assert 4 not in model.step()[FIRST]


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        ("damaged", "the replica on broker 2 is damaged"),
        ("behind", "the replica on broker 2 is behind"),
        ("down", "broker 2 is down"),
    ],
)
@pytest.mark.parametrize("staying", [(2,), (1, 2), (1, 2, 3), (1, 3)])
def test_a_move_says_why_it_cannot_remove_replicas(fault, cause, staying):
    model = Model([(1, 2, 3, 4)], down=(2,) * (fault == "down"))
    model.damaged, model.behind = ({2} if fault == x else set() for x in ("damaged", "behind"))
    model.apply(*reassign(model.image, *FIRST, staying).records)
    problem = model.plan(is_enabled=False).moves.problems.get(FIRST)
    if staying in ((2,), (1, 2)):
        assert problem.text.endswith(f"({cause})")
    else:
        assert problem is None


def test_only_as_much_leaves_a_filling_disk_as_is_needed():
    model = Model([(1, 2, 3)] * 3, [100, 50, 50], used={1: 650, 4: 650})
    assert not model.step(is_enabled=False)
    assert model.step() == {FIRST: (5, 2, 3)}
    assert not model.step()
    model.settle()
    assert not model.step()


def test_missing_brokers_stop_only_the_moves_for_space():
    model = Model([(1,), (2, 1, 4), (2,)], [100, 1, 1], down=(4, 5), used={1: 800})
    assert "2 brokers are down" in model.plan().moves.disk_problems[1]
    model.operation(r.OperationKind.DECOMMISSION, 2)
    assert model.step(lost=frozenset({4})).keys() == {("t", 1), ("t", 2)}


def losing_a_broker(used):
    """Broker 5 is lost, and only broker 4 can take its ten replicas."""
    return Model([(1, 2, 5)] * 10, [30] * 10, down=(5,), used={3: TOTAL, 4: used})


@pytest.mark.parametrize("is_mutant", [False, True])
def test_automatic_repair_stops_below_90_percent_and_reports_the_rest(is_mutant, monkeypatch):
    if is_mutant:
        monkeypatch.setattr(moves.RepairSpace, "available_bytes", lambda *arguments: None)
    model = losing_a_broker(750)
    for _ in range(4):
        model.step(lost=frozenset({5}))
        model.settle()
    assert TOTAL - model.free(4) == (960 if is_mutant else 870)
    problems = model.plan(lost=frozenset({5})).moves.problems.values()
    assert sum(moves.BLOCKED in each.text for each in problems) == (0 if is_mutant else 6)
    model.operation(r.OperationKind.DECOMMISSION, 5)
    assert len(model.step()) == (0 if is_mutant else 3), "an operator may use the rest"


@pytest.mark.parametrize("is_mutant", [False, True])
def test_copies_are_given_up_when_clients_have_taken_their_space(is_mutant, monkeypatch):
    if is_mutant:
        monkeypatch.setattr(moves.Moves, "_overfills", lambda *arguments: False)
    model = losing_a_broker(750)
    assert len(model.step(lost=frozenset({5}))) == 4
    model.used[4] = 780
    assert not model.step(lost=frozenset({5}))
    model.used[4] = 830
    assert [*model.step(lost=frozenset({5})).values()] == ([] if is_mutant else [(1, 2, 5)] * 2)
    assert not model.step(lost=frozenset({5}))


def test_a_copy_that_completes_while_it_is_given_up_is_assigned_again():
    model, lost = Model([(1, 2, 5)], [30], down=(5,), used={3: TOTAL, 4: 850}), frozenset({5})
    assert model.step(lost=lost) == {FIRST: (1, 2, 4)}
    model.used[4] = 905
    assert model.step(lost=lost) == {FIRST: (1, 2, 5)}
    assert not model.step(lost=lost)
    model.voters[1] = {1, 2, 4}
    model.damaged = {4}
    assert not model.step(lost=lost)
    model.damaged = set()
    assert not model.plan(lost=lost).moves.lacking[4]
    assert model.step(lost=lost) == {FIRST: (1, 2, 4)}
    assert not model.step(lost=lost)
    assert not model.plan(lost=lost).moves.problems


def test_a_re_replication_that_is_given_up_is_made_up_for():
    model = Model([(1, 2, 3)], [100], used={4: TOTAL, 5: TOTAL})
    model.damaged = {3}
    assert model.step() == {FIRST: (1, 2)}
    model.settle()
    model.damaged = set()
    assert model.step() == {FIRST: (1, 2, 3)}
    model.used[3] = 850
    assert model.step() == {FIRST: (1, 2)}
    model.settle()
    assert "no space" in model.plan().moves.problems[FIRST].text
    model.used[3] = 0
    assert model.step() == {FIRST: (1, 2, 3)}


def test_the_reassignment_of_an_operator_is_not_given_up():
    model = losing_a_broker(900)
    model.apply(r.PartitionAssigned(TOPIC, 0, 1, tuple(map(replica, (1, 2, 4))), 1))
    assert not model.step(lost=frozenset({5}))


def test_a_lost_replica_is_replaced_before_one_that_is_only_to_leave():
    model = Model([(2, 1, 4)], down=(4, 5))
    model.operation(r.OperationKind.DECOMMISSION, 2)
    assert model.step(lost=frozenset({4})) == {FIRST: (2, 1, 3)}


def test_the_moves_are_bounded_and_stuck_ones_do_not_count():
    model = Model([(4,)] * MOVES_MAX + [(1, 2, 3)] * (MOVES_MAX + 1), down=(4,))
    model.apply(*[r.PartitionAssigned(TOPIC, n, n + 1, (replica(5),), 1) for n in range(MOVES_MAX)])
    model.operation(r.OperationKind.DECOMMISSION, 3)
    assert len(model.step()) == MOVES_MAX
    assert not model.step()
    model.settle()
    assert len(model.step()) == 1


@pytest.mark.parametrize("is_mutant", [False, True])
def test_a_damaged_replica_is_kept_until_a_majority_has_caught_up(is_mutant, monkeypatch):
    if is_mutant:
        monkeypatch.setattr(moves, "may_delete_copy", lambda *arguments: True)
    model = Model([(1, 2, 3)])
    model.damaged, model.behind = {3}, {2}
    assert bool(model.step()) is is_mutant


def test_a_damaged_replica_is_re_replicated_but_not_for_ever():
    model = Model([(1, 2, 3)])
    model.damaged = {3}
    assert not model.step(is_enabled=False)
    problems = model.plan(recent_re_replications={1: RE_REPLICATIONS_MAX}).moves.problems
    assert "again and again" in problems[FIRST].text
    assert model.step() == {FIRST: (1, 2)}
    assert model.image.wanted_replicas(model.partitions[0]) == 3
    model.settle()
    model.damaged, model.used = set(), {3: TOTAL}
    assert model.step() == {FIRST: (1, 2, 4)}, "its own disk has no space any more"


def moving_from_a_damaged_replica():
    """It moves from broker 1 to 4, and broker 5 is full."""
    model = Model([(1, 2, 3)], [100], used={1: 750, 5: TOTAL})
    assert model.step() == {FIRST: (4, 2, 3)}
    model.damaged, model.used = {1}, {5: TOTAL}
    return model


@pytest.mark.parametrize("fate", ["lost", "full"])
def test_a_damaged_source_is_re_replicated_if_its_move_has_no_destination_left(fate):
    model = moving_from_a_damaged_replica()
    lost = frozenset({4} if fate == "lost" else ())
    if lost:
        model.apply(r.BrokerFenced(4, 4))
    else:
        model.used[4] = TOTAL
    assert not (lost and model.step(is_enabled=False, lost=lost))
    assert model.step(lost=lost) == {FIRST: (1, 2, 3)}
    assert model.step(lost=lost) == {FIRST: (2, 3)}
    model.settle()
    model.damaged = set()
    assert model.step(lost=lost) == {FIRST: (1, 2, 3)}


def test_a_damaged_source_does_not_replace_a_healthy_replica():
    model = moving_from_a_damaged_replica()
    model.operation(r.OperationKind.DECOMMISSION, 2)
    assert not model.step()


def test_a_plan_does_not_undo_what_an_operator_has_done_since():
    model = Model([(1, 2, 4)])
    model.operation(r.OperationKind.DECOMMISSION, 4)
    plan = model.plan()
    assert plan.decision(model.image).records
    model.apply(r.PartitionAssigned(TOPIC, 0, 1, (replica(1),), 1))
    assert not plan.decision(model.image).records


def test_a_drained_broker_does_not_get_the_vote_of_a_lost_one():
    model = Model([], down=(3,))
    for node, voters in ((4, (1, 2, 5)), (5, (1, 2, 3))):
        model.apply(
            r.ConfigSet(r.ConfigResourceType.BROKER, str(node), "broker.drain.enable", "true")
        )
        assert model.plan(lost=frozenset({3})).voters == voters


def test_copies_are_stalled_when_none_to_their_broker_comes_closer():
    history = ReconcilerHistory()
    for turn in range(3):
        history.note_copies({1: {7: 9, 8: 9 - turn}, 2: {7: 9 + turn}}, turn * STALLED_US)
    assert history.stalled(2 * STALLED_US) == {2}
