"""The swarm draws from all that exists, and its checks can fail.

Any change of the brokers shifts what a seed does. So a test that needs a certain situation gives
its own draw, and looks at a few seeds of it.
"""

import os
from collections import Counter
from contextlib import suppress
from itertools import count
from random import Random
from types import SimpleNamespace

import pytest

from jepsen.faults import new_fault
from jepsen.mutants import MUTANTS
from jepsen.simulated import WORKLOADS, SimulationPlan, mistakes, operator, simulate, starts
from jepsen.simulated import draw as tables
from jepsen.simulated.draw import Draw, draw
from jepsen.simulated.faults import FAULTS
from jepsen.simulated.findings import CHECKED, Findings
from jepsen.simulated.schedule import ScheduledFault
from jepsen.simulated.swarm.delay_topics import waiting_in
from jepsen.simulated.swarm.healing import Healing
from jepsen.simulated.swarm.ledgers import DELAY_TOPIC_CONFIGS
from jepsen.simulated.swarm.watches import check_rest
from jepsen.simulated.sweep import sweep, sweep_for
from jepsen.workloads.offsets import OffsetsWorkload
from jepsen.workloads.workers import Awaited
from metadata.cluster.settings.delays import DELAY_TARGET
from metadata.cluster.settings.effective import TopicConfig
from metadata.cluster.settings.topics import IMPORT_SOURCE
from partitions.protocol.records import Record, build_batch
from partitions.testing import SimCluster, Violation

NOT_DRAWN = {
    "brokers set it": "compaction.requested.ms delay.target.id errors.deadletterqueue.group.enable",
    "only a codec reads it": "compression.gzip.level compression.lz4.level compression.zstd.level",
    "it only chooses what the check of schemas looks up": (
        "confluent.key.schema.validation confluent.key.subject.name.strategy "
        "confluent.value.subject.name.strategy"
    ),
    "it has no effect": "unclean.leader.election.enable",
    "only a copy sets it, to tell a queue's retention from a default": "retention.inherited.ms",
    "a restore of remote segments needs a cluster that has ended": (
        "remote.log.restore.from remote.log.restore.into remote.log.restore.offsets"
    ),
}


def plan_of(seed, given=None):
    return SimulationPlan((given or draw(seed)).workload, "swarm", seed, given=given)


def test_every_setting_of_topics_is_drawn_or_has_a_reason():
    drawn = {name for feature in tables.FEATURES.values() for name in feature.configs}
    drawn |= {*DELAY_TOPIC_CONFIGS, DELAY_TARGET, IMPORT_SOURCE, *operator.LOSSY_CHOICES}
    settings = {name.replace("_", ".") for name in TopicConfig.__annotations__} - {"kind", "state"}
    assert settings - drawn == {name for names in NOT_DRAWN.values() for name in names.split()}


def test_every_workload_fault_and_pair_of_features_is_drawn():
    draws = [draw(seed) for seed in range(1000)]
    assert {name for each in draws for name in (each.workload, *each.sides)} == {*WORKLOADS}
    faults = {step.fault.split()[0].partition(":")[0] for each in draws for step in each.steps}
    assert faults == {*FAULTS, *mistakes.MISTAKES, *starts.FAULTS}
    assert {name for each in draws for name in each.activities} == {
        *tables.ACTIVITIES,
        *tables.HISTORIES,
        *tables.GROUP_STORIES,
        tables.SICK_BROKERS,
        tables.SLOW_CLIENTS,
    }
    assert sum(each.has_late_retry for each in draws) > len(draws) / 3
    assert sum(each.is_old for each in draws) > len(draws) / 5
    pairs = {(a, b) for each in draws for own in each.ledgers for a in own for b in own}
    for one, feature in tables.FEATURES.items():
        for other, theirs in tables.FEATURES.items():
            assert ((one, other) in pairs) != (other in feature.excludes or one in theirs.excludes)


def test_no_replica_rots_while_operators_may_give_up_another():
    for each in map(draw, range(2000)):
        faults = {step.fault.split()[0] for step in each.steps}
        if "rot" in faults and "operators" in each.activities:
            assert faults.isdisjoint({"folder-modes", *mistakes.NAMES})


def test_clients_that_have_only_joined_by_the_heal_go_on_until_they_write():
    awaited = Awaited(OffsetsWorkload.expects)
    assert (awaited.may_be_last("join", None), awaited.may_be_last("commit", [0, 1])) == (
        False,
        True,
    )


def test_a_sync_error_that_another_fault_withdrew_was_not_ignored():
    cluster = SimCluster(1, 1)
    cluster.start()
    broker = cluster.brokers[1]
    system = SimpleNamespace(cluster=cluster, hold=cluster.brokers.get)
    *overlapping, ignored = [new_fault("disk-error", Random(n), FAULTS) for n in range(3)]
    for fault in overlapping:
        fault.inject(system, [1])
    for fault in overlapping:
        fault.end(system)
    ignored.inject(system, [1])
    while broker.disk.faults.pending:
        with suppress(OSError):
            broker.disk.faults.check("sync")
    with pytest.raises(Violation, match="continued"):
        ignored.end(system)


def test_the_checks_see_all_pages_of_waiting_records(monkeypatch):
    monkeypatch.setattr("partitions.clients.kafka.delays.PAGE_RECORDS", 1)
    cluster = SimCluster(1, 1)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic("target", 1, 1))
    cluster.run(client.create_topic("room", 1, 1, {DELAY_TARGET: "target"}))
    records = [Record(headers=(("deliver-after", b"1h"),))] * 3
    batch = build_batch(records, base_timestamp=cluster.reactor.wall_ms())
    cluster.run(client.produce("room", 0, bytes(batch)))
    assert list(cluster.run(waiting_in(client, "room"))) == [0, 1, 2]


def test_a_file_that_grows_at_rest_is_found():
    cluster = SimCluster(1, 1)
    cluster.start()
    cluster.run(check_rest(cluster))
    file = cluster.brokers[1].disk.open("leak", create=True)

    def leak():
        file.pwrite([b"x"], file.size())
        cluster.reactor.post_at(cluster.reactor.now_us() + 1_000_000, leak)

    leak()
    with pytest.raises(Violation, match="the bytes on disk of broker 1"):
        cluster.run(check_rest(cluster))


@pytest.mark.sim
@pytest.mark.guard
def test_a_seed_gives_the_same_run_in_another_process():
    given = Draw(
        ledgers=(("room", "tiering"),),
        steps=(ScheduledFault(0.3, "start-crash", 0.2),),
        tiny_share=1,
    )
    here = simulate(plan_of(1, given))
    assert here.verdict.valid, here.verdict.anomalies
    assert here.verdict.figures[CHECKED]["acknowledged records"]
    there = sweep_for((plan_of(1, given) for _ in count()), 2, seconds=0)
    assert [each.digest for each in there] == [here.digest]


@pytest.mark.sim
@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(2, 8), marks=pytest.mark.guard, id="few"),
        pytest.param(range(8, 100), marks=pytest.mark.soak, id="more"),
    ],
)
def test_fixed_seeds(seeds):
    """`make swarm` takes fresh ones."""
    failures = [
        f"{outcome.plan.command()}: {outcome.verdict.anomalies}"
        for outcome in sweep([plan_of(seed) for seed in seeds], os.process_cpu_count() or 1)
        if not outcome.verdict.valid
    ]
    assert not failures, "\n".join(failures)


@pytest.mark.sim
@pytest.mark.guard
def test_recoveries_salvage_and_follow_and_indexes_are_repaired():
    checked = Counter()
    wanted = "compacted salvages", "survivors", "repaired sidecars", "repaired compacted indexes"
    ledgers = ("compaction", "transactions"), ("rolling",)
    given = Draw(ledgers=ledgers, activities=("recovery",), lone_faults=("index-rot",))
    for seed in range(20):
        verdict = simulate(plan_of(seed, given)).verdict
        assert verdict.valid, verdict.anomalies
        checked.update(verdict.figures[CHECKED])
        if min(checked[name] for name in wanted) >= 2:
            return
    pytest.fail(f"only this was reached: {checked}")


@pytest.mark.sim
@pytest.mark.guard
@pytest.mark.parametrize("copying", ["clone:copy 4", "old-copy 4"])
def test_a_fault_copies_no_data_directory_that_lacks_a_volume(copying):
    """A broker would rightly refuse to start on such a copy."""
    steps = ScheduledFault(2, "late-mount 4", 2), ScheduledFault(2.5, copying, 1)
    given = Draw(activities=("operators",), brokers=4, steps=steps)
    for seed in range(3):
        verdict = simulate(plan_of(seed, given)).verdict
        assert verdict.valid, verdict.anomalies


@pytest.mark.sim
@pytest.mark.guard
def test_delay_topics_are_cancelled_in_retried_and_recovered():
    given = Draw(
        ledgers=(("room", "validation"), ("room",)),
        activities=("recovery",),
        settings=(("log.retention.check.interval.ms", "200"),),
        steps=(ScheduledFault(3, "start-crash", 0.2),),
    )
    checked = Counter()
    for seed in range(1, 8):
        verdict = simulate(plan_of(seed, given)).verdict
        assert verdict.valid, verdict.anomalies
        checked += verdict.figures[CHECKED]
        if {"cancelled or dropped records", "retried records", "recovered rooms"} <= set(checked):
            return
    pytest.fail(f"only this was reached: {checked}")


BACKUP = "partitions.clients.copy.backup"
BACKOFF = "partitions.protocol.redelivery_backoff.RedeliveryBackoff"
DEAD_LETTERS = "partitions.broker.coordinators.groups.share.dead_letter_batch"


@pytest.mark.sim
@pytest.mark.guard
@pytest.mark.parametrize(
    ("place", "mistake", "anomaly"),
    [
        ("", None, None),
        (f"{BACKOFF}.pause_us", lambda *given: 1, "skipped-backoff"),
        (f"{DEAD_LETTERS}._sources", lambda *given: (), "lost-write"),
        (f"{DEAD_LETTERS}.ADDED_KEY", "other", "changed-record"),
    ],
)
def test_a_queue_is_checked(monkeypatch, place, mistake, anomaly):
    if place:
        monkeypatch.setattr(place, mistake)
    verdict = simulate(plan_of(1, Draw(dead_letter_topic="compacted"))).verdict
    assert list(verdict.anomalies) == ([anomaly] if anomaly else [])


@pytest.mark.sim
@pytest.mark.guard
def test_the_promoted_side_is_checked(monkeypatch):
    monkeypatch.setattr("partitions.clients.copy.in_use.InUse.kept", lambda *given: {})
    verdict = simulate(plan_of(2, Draw(activities=("mirror",)))).verdict
    assert list(verdict.anomalies) == ["changed-after-promotion"]


@pytest.mark.sim
@pytest.mark.guard
def test_restored_transactions_are_checked(monkeypatch):
    monkeypatch.setattr(f"{BACKUP}.source._only_kept", lambda chunk, kept: chunk.batches)
    given = Draw(activities=("backup",), steps=(ScheduledFault(1, "kill:one leader", 0.5),))
    found = (simulate(plan_of(seed, given)).verdict.anomalies for seed in range(10))
    assert ["split-transaction"] in map(list, found)


@pytest.mark.sim
@pytest.mark.guard
def test_counters_end_amid_failovers_and_a_restore():
    given = Draw(
        workload="txn",
        sides=("share",),
        activities=("restore",),
        steps=(ScheduledFault(0.5, "kill:one coordinator", 0.5),),
        is_old=True,
    )
    verdict = simulate(plan_of(2, given)).verdict
    assert verdict.valid, verdict.anomalies
    assert verdict.figures[CHECKED]["restarted group epochs"] > 4, "in both clusters"


SHOWN_BY = {
    "full-disks-are-healthy": Draw(lone_faults=("disks-small",)),
    "killed-refill-drops-replica": Draw(activities=("refill",)),
    "promotion-leaves-out-topic": Draw(activities=("mirror",)),
    "promotion-rewinds-group": Draw(activities=("mirror",), ledgers=(("room",),)),
}


@pytest.mark.sim
@pytest.mark.guard
@pytest.mark.parametrize("name", SHOWN_BY)
def test_a_fault_that_the_swarm_has_shown_is_gone(name):
    for seed in (1, 3, 5):
        verdict = simulate(plan_of(seed, SHOWN_BY[name])).verdict
        assert verdict.valid, verdict.anomalies


@pytest.mark.sim
@pytest.mark.parametrize(
    "seed", [1, 2, *[pytest.param(seed, marks=pytest.mark.soak) for seed in range(3, 20)]]
)
def test_five_brokers_heal_without_an_operator(seed):
    findings = Findings()
    Healing(seed, Random(seed), {}).run(findings)
    assert findings.checked["healings"]


KILLS = tuple(ScheduledFault(at_s, "kill:one learner", 1.5) for at_s in (1, 3))
CAUGHT_BY = {
    "count-only-finished-syncs": (
        Draw(lone_faults=("disk-hang",)),
        "unavailable-majority",
    ),
    "check-followers-once-a-second": (Draw(lone_faults=("disk-small",)), "ended"),
    "remember-a-truncated-batch": (Draw(has_late_retry=True), "lost-write"),
    "forget-what-retention-has-freed": (
        Draw(
            ledgers=(("retention",),) * 3,
            settings=(("log.retention.check.interval.ms", "500"),),
            steps=(ScheduledFault(3, "kill:one leader", 0.2),),
        ),
        "early-deletion",
    ),
    "let-the-wal-grow": (Draw(lone_faults=("flood",)), "unbounded-wal"),
    "use-up-the-snapshot-epoch": (Draw(sides=("share",), is_old=True), "error"),
    "use-up-the-group-epoch": (
        Draw(steps=(ScheduledFault(4, "kill:one 1", 0.2),), is_old=True),
        "error",
    ),
    "believe-any-accuser": (Draw(lone_faults=("drill",)), "ended"),
    "drop-voters-for-silent-successors": (
        Draw(activities=("moves",), brokers=4, steps=KILLS),
        "lowered-redundancy",
    ),
}


@pytest.mark.sim
@pytest.mark.guard
@pytest.mark.parametrize("mutant", CAUGHT_BY)
def test_the_checks_catch_a_mutant(mutant, monkeypatch):
    given, anomaly = CAUGHT_BY[mutant]
    MUTANTS[mutant].patch(monkeypatch)
    found = (simulate(plan_of(seed, given)).verdict.anomalies for seed in range(10))
    assert any(anomaly in each for each in found)


@pytest.mark.sim
@pytest.mark.guard
@pytest.mark.parametrize("mutant", ["", "know-every-owners-token"])
def test_a_staging_clone_is_checked(mutant, monkeypatch):
    if mutant:
        MUTANTS[mutant].patch(monkeypatch)
    verdict = simulate(plan_of(1, Draw(activities=("staging",)))).verdict
    if mutant:
        assert verdict.anomalies.keys() & {"lost-object", "clone-writes"}
    else:
        assert verdict.valid, verdict.anomalies
        checked = verdict.figures[CHECKED]
        assert checked["staging clones"] and checked["changes in clones"]
