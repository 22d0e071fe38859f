"""A line that is missing from the brokers' files, or shorter in some, deletes nothing."""

import pytest

from metadata.cluster.feature_levels import AGREED_RETENTION, LEVEL_FEATURE
from metadata.cluster.quorum import controller
from metadata.cluster.settings import retention
from partitions.testing import SimCluster
from tests.kits.clients.copies import mutate
from tests.partitions.sim.settings_kit import BROKER, succeed

MS, BYTES, POLICY = "log.retention.ms", "log.retention.bytes", "log.cleanup.policy"
WEEK = 604_800_000


def started(settings):
    cluster = SimCluster(1, settings=settings)
    cluster.start()
    cluster.run(cluster.client().create_topic("t", 1, 3, {}))
    return cluster


def in_force(cluster, name, seconds=5):
    """Return every value that a replica of the topic has during the next seconds."""
    field, seen = name.removeprefix("log.").replace(".", "_"), []

    async def watch():
        for _ in range(seconds * 100):
            await cluster.sleep(10_000)
            for node, replica in cluster.replicas("t", 0).items():
                if cluster.brokers[node].broker.control.has_caught_up():
                    seen.append(getattr(replica.config, field))

    cluster.run(watch())
    return set(seen)


def restart(cluster, nodes, name, value):
    for node in nodes:
        broker = cluster.brokers[node]
        broker.crash()
        broker.settings.pop(name, None)
        broker.settings |= {} if value is None else {name: value}
    cluster.start()


@pytest.mark.parametrize("nodes", [[3], [1, 2, 3]])
@pytest.mark.parametrize("name, value", [(MS, -1), (MS, 2 * WEEK), (POLICY, "compact")])
def test_a_missing_line_changes_nothing(name, value, nodes):
    cluster = started({name: str(value)})
    assert in_force(cluster, name, 1) == {value}
    restart(cluster, nodes, name, None)
    assert in_force(cluster, name) == {value}


@pytest.mark.parametrize("name, default", [(MS, WEEK), (BYTES, -1)])
def test_a_shorter_value_takes_effect_when_all_running_brokers_name_it(name, default):
    cluster = started({})
    for node in (1, 2):
        restart(cluster, [node], name, "5000")
        assert in_force(cluster, name) == {default}
    cluster.brokers[3].crash()
    in_force(cluster, name, 10)
    assert in_force(cluster, name, 1) == {5000}
    cluster.start()  # Its file has no line, and the default keeps more.
    in_force(cluster, name)
    assert in_force(cluster, name, 1) == {default}


def test_a_dynamic_value_takes_effect_at_once_and_can_be_unset():
    cluster = started({MS: "-1"})
    succeed(cluster, BROKER, "", ("set", MS, "5000"))
    assert in_force(cluster, MS, 1) == {5000}
    succeed(cluster, BROKER, "", ("delete", MS, None))
    assert in_force(cluster, MS, 1) == {-1}


@pytest.mark.parametrize("name, value", [(MS, -1), (MS, 5000), (POLICY, "compact")])
def test_raising_the_feature_level_keeps_the_files_values(name, value, monkeypatch):
    monkeypatch.setattr(controller, "LEVEL_MAX", AGREED_RETENTION - 1)
    cluster = started({name: str(value)})
    cluster.run(cluster.client().update_features(LEVEL_FEATURE, AGREED_RETENTION))
    assert in_force(cluster, name, 2) == {value}


def test_files_with_different_policies_delete_only_what_both_delete():
    files = [{POLICY: "compact"}, {POLICY: "compact,delete"}]
    assert retention.agree({}, files) == {POLICY: "compact"}
    assert retention.agree({}, [*files, {}])[POLICY] == ""
    assert retention.in_force({POLICY: "delete"}, files[0]) == {POLICY: ""}


@pytest.mark.parametrize("before, mistake", [("delete", "compact"), ("compact", "delete")])
def test_the_policy_from_before_returns_when_no_broker_disagrees_any_more(before, mistake):
    cluster = started({POLICY: before})
    restart(cluster, [1, 2], POLICY, None)
    restart(cluster, [3], POLICY, mistake)
    in_force(cluster, POLICY)
    assert in_force(cluster, POLICY, 1) == {""}
    cluster.brokers[3].crash()
    assert in_force(cluster, POLICY, 12) == {""}, "its file still disagrees"
    del cluster.brokers[3].settings[POLICY]
    cluster.start()
    assert in_force(cluster, POLICY) <= {"", before}
    assert in_force(cluster, POLICY, 1) == {before}


def test_the_policy_from_before_is_only_kept_during_a_disagreement():
    disagreed = retention.agree({}, [{}, {POLICY: "compact"}])
    assert retention.agree(disagreed, [{}, {POLICY: "compact"}]) == disagreed
    assert retention.agree(disagreed, [{}]) == {POLICY: "delete"}
    assert retention.agree(disagreed, [{POLICY: "compact"}]) == {POLICY: "compact"}


def test_an_empty_policy_stays_if_a_file_chose_it_or_the_one_from_before_is_unknown():
    disagreed = retention.agree({}, [{}, {POLICY: "compact"}])
    assert retention.agree(disagreed, [{}, {POLICY: ""}]) == {POLICY: ""}
    assert retention.agree({POLICY: ""}, [{}, {}]) == {POLICY: ""}


@pytest.mark.guard
@pytest.mark.parametrize(
    "right, wrong",
    [
        (" and has_all_files", ""),
        ("_POLICY: before}", "_POLICY: 'delete'}"),
        ("is not None", "== 0"),
    ],
)
def test_mutant_of_the_policy_from_before_is_caught(right, wrong, monkeypatch):
    mutate(monkeypatch, retention.agree, right, wrong)
    with pytest.raises(AssertionError):
        test_the_policy_from_before_returns_when_no_broker_disagrees_any_more("compact", "delete")


@pytest.mark.guard
@pytest.mark.parametrize(
    "function, right, wrong",
    [
        (retention.agree, "file.get(name, unnamed)", "file.get(name, default)"),
        (retention.in_force, "if deletes_more(", "if name in static and deletes_more("),
    ],
)
def test_mutant_is_caught(function, right, wrong, monkeypatch):
    mutate(monkeypatch, function, right, wrong)
    with pytest.raises(AssertionError):
        test_a_missing_line_changes_nothing(MS, -1, [1, 2, 3])
