"""Prometheus' own tool checks the rules, and runs each on series that should fire it or not."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from cli.monitoring.alerts import GROUPS, as_yaml, rule_file
from cli.monitoring.dashboards import for_grafana

pytestmark = pytest.mark.skipif(
    shutil.which("promtool") is None, reason="promtool (Debian's prometheus) is not installed"
)

MINUTES = 50
DAY = 86_400
PLACE = 'group="g",topic="t",partition="0"'
HEALTHY = {
    "up": "1",
    "quorate_build_info": "1",
    "process_start_time_seconds": "1x20 2",
    "quorate_ready": "1x45 0 1",
    "quorate_brokers_fenced": "0x48 1",
    "quorate_metadata_controller": "0",
    "quorate_cluster_partitions_offline": "0",
    "quorate_partitions_under_min_isr": "0",
    "quorate_partitions_under_replicated": "2",
    "quorate_partitions_reassigning": "2",
    "quorate_replicas_offline": "0",
    "quorate_disk_nearly_full": "0",
    "quorate_disk_size_bytes": "1000000",
    "quorate_disk_free_bytes": "200000-10",
    "quorate_disk_free_min_bytes": "1000",
    "quorate_wal_sync_seconds_sum": "0+1",
    "quorate_wal_sync_seconds_count": "0+100",
    "quorate_disk_read_failures_total": "3",
    "quorate_partitions_uncleanable": "0",
    "quorate_remote_failing": "0",
    'quorate_health_warnings{cause="majority_in_one_rack"}': "0",
    'quorate_contained_exceptions_total{place="long ago"}': "1",
    'quorate_coordinator_failed{topic="__consumer_offsets",partition="1"}': "_x45 1 stale _",
    "quorate_certificate_expiry_timestamp_seconds": f"{15 * DAY}",
    "quorate_truststore_expiry_timestamp_seconds": "1",
    "quorate_logins_failed_total": "0+1",
    "quorate_connections_refused_total": "0+1",
    f"quorate_group_lag_age_seconds{{{PLACE}}}": "86400-600",
    f"quorate_group_stalled_seconds{{{PLACE}}}": "_x37 60+60x8 stale _",
    f"quorate_group_committed_offset{{{PLACE}}}": "0+600000",
    'quorate_group_rebalances_total{group="g"}': "0x40 20",
    f"quorate_share_group_lag{{{PLACE}}}": "50000",
    f"quorate_share_group_lag_age_seconds{{{PLACE}}}": "0+60",
    f"quorate_share_group_locked_records{{{PLACE}}}": "0",
    f"quorate_share_group_backoff_records{{{PLACE}}}": "0",
    'quorate_share_group_deliveries_total{group="g"}': "0+600000",
    "quorate_partition_last_stable_offset_lag": "10",
    "quorate_partition_last_stable_offset": "0+10",
    "quorate_delay_refused_records_total": "4",
    'quorate_delay_kept_records{topic="t"}': "0",
    "quorate_dead_letters_stuck_seconds": "0x46 0+60",
    'quorate_copy_lag_seconds{instance="copy"}': "60",
    "quorate_copy_refused_changes": "0x48 1",
    "quorate_copy_stopped_topics": "0",
    "quorate_copy_faults_total": "1",
    "quorate_store_feature_level": "2",
    "etcd_server_has_leader": "1",
    "etcd_server_is_leader": "1",
    'etcd_network_active_peers{Remote="b"}': "1",
    "etcd_mvcc_db_total_size_in_bytes": "900",
    "etcd_server_quota_backend_bytes": "1000",
}
"""A busy cluster with a reassignment and a restart. The last term of a series lasts to the end."""
FAULTS = {
    "NotScraped": {'up{instance="b"}': "1x30 0"},
    "ClusterDown": {"up": "1x30 stale _", "quorate_build_info": "1x30 stale _"},
    "ClientsRefused": {'quorate_health_warnings{cause="no_group_coordinator"}': "1"},
    "DelayedRecordsRefused": {
        'quorate_delay_kept_records{topic="t"}': "4",
        'quorate_health_warnings{cause="waiting_room_keeps_records"}': "1",
    },
    "DeadLettersStuck": {"quorate_dead_letters_stuck_seconds": "0+60"},
    "CopyDown": {'quorate_copy_lag_seconds{instance="copy"}': "1x30 stale _"},
    "CopyLagging": {'quorate_copy_lag_seconds{instance="copy"}': "0+60"},
    "CopyRefused": {"quorate_copy_refused_changes": "1"},
    "CopyIncomplete": {"quorate_copy_faults_total": "_x45 1"},
    "BrokerDown": {"quorate_brokers_fenced": "0x45 1"},
    "BrokerSlow": {'quorate_health_warnings{cause="broker_slow"}': "0x45 1"},
    "BrokerNotReady": {"quorate_ready": "0"},
    "BrokerRestarting": {"process_start_time_seconds": "1x40 2 3 4"},
    "NoController": {"quorate_metadata_controller": "-1"},
    "PartitionsOffline": {"quorate_cluster_partitions_offline": "1"},
    "PartitionsUnderMinIsr": {"quorate_partitions_under_min_isr": "1"},
    "PartitionsUnderReplicated": {"quorate_partitions_under_replicated": "3"},
    "ReplicasOffline": {"quorate_replicas_offline": "1"},
    "DiskFull": {"quorate_disk_nearly_full": "1"},
    "DiskFillingUp": {"quorate_disk_free_bytes": "200000-1000"},
    "DiskSlow": {"quorate_wal_sync_seconds_sum": "0+50"},
    "DiskReadsFailing": {"quorate_disk_read_failures_total": "0+1"},
    "CompactionFailing": {"quorate_partitions_uncleanable": "1"},
    "TieredStorageFailing": {"quorate_remote_failing": "1"},
    "HealthWarning": {'quorate_health_warnings{cause="majority_in_one_rack"}': "1"},
    "ExceptionContained": {'quorate_contained_exceptions_total{place="new"}': "_x45 1"},
    "CoordinatorFailing": {
        'quorate_coordinator_failed{topic="__consumer_offsets",partition="2"}': "_x40 1"
    },
    "CertificateExpiring": {"quorate_certificate_expiry_timestamp_seconds": f"{13 * DAY}"},
    "TrustedCertificateExpiring": {"quorate_truststore_expiry_timestamp_seconds": f"{DAY}"},
    "LoginsFailing": {"quorate_logins_failed_total": "0+60"},
    "ConnectionsRefused": {"quorate_connections_refused_total": "0+60"},
    "GroupLagging": {f"quorate_group_lag_age_seconds{{{PLACE}}}": "3600 3630 " * 25 + "3600"},
    "GroupStuck": {
        f"quorate_group_stalled_seconds{{{PLACE}}}": "_x30 60+60",
        f"quorate_group_lag_age_seconds{{{PLACE}}}": "0x30 0+60",
        f"quorate_group_committed_offset{{{PLACE}}}": "0+1x30 30",
    },
    "ShareGroupLagging": {'quorate_share_group_deliveries_total{group="g"}': "0+5"},
    "GroupRebalancing": {'quorate_group_rebalances_total{group="g"}': "0+1"},
    "TransactionStuck": {"quorate_partition_last_stable_offset": "7"},
    "StoreNoLeader": {"etcd_server_has_leader": "0"},
    "StoreMemberDown": {'etcd_network_active_peers{Remote="b"}': "0"},
    "StoreNearlyFull": {"etcd_mvcc_db_total_size_in_bytes": "990"},
}
"""What differs from HEALTHY when this alert fires, and no other one."""
OTHERS = [
    {"series": f'{name}{{job="etcd",instance="e"}}', "values": f"0x{MINUTES}"}
    for name in ("up", "etcd_server_has_leader")
]
"""Another system in the same Prometheus, which is in trouble."""


def promtool(*arguments: object) -> None:
    command = ["promtool", *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def cluster(job: str, changes: dict[str, str]) -> list[dict[str, str]]:
    series = []
    for selector, values in (HEALTHY | changes).items():
        metric, _, labels = selector.rstrip("}").partition("{")
        instance = "" if "instance=" in labels else 'instance="a",'
        named = f'{metric}{{job="{job}",{instance}{labels}}}'
        series.append({"series": named, "values": f"{values}x{MINUTES}"})
    return series


@pytest.mark.parametrize("job", ["", 'a "job" {of} ü'])
def test_promtool_accepts_the_rules(tmp_path: Path, job: str) -> None:
    (tmp_path / "rules.yaml").write_text(as_yaml(rule_file(job)), encoding="utf-8")
    promtool("check", "rules", "--lint-fatal", tmp_path / "rules.yaml")


def test_each_fault_fires_its_alert_and_no_other_in_its_own_job(tmp_path: Path) -> None:
    assert {f"Quorate{name}" for name in FAULTS} == {a.name for g in GROUPS.values() for a in g}
    clusters = {"healthy": {}, **FAULTS}
    series = [each for job, changes in clusters.items() for each in cluster(job, changes)]
    firing = {
        "expr": 'group by (job, alertname) (ALERTS{alertstate="firing"})',
        "eval_time": f"{MINUTES}m",
        "exp_samples": [
            {"labels": f'{{job="{job}",alertname="Quorate{job}"}}', "value": 1} for job in FAULTS
        ],
    }
    evaluate(tmp_path, [*series, *OTHERS], [firing])


def test_groups_that_wait_on_purpose_raise_no_alert(tmp_path: Path) -> None:
    one_old_record = {
        f"quorate_group_stalled_seconds{{{PLACE}}}": "0+60",
        f"quorate_share_group_lag{{{PLACE}}}": "1",
        'quorate_share_group_deliveries_total{group="g"}': "0x30 1",
    }
    stories = {
        "long job": one_old_record | {f"quorate_share_group_locked_records{{{PLACE}}}": "1"},
        "retry": one_old_record | {f"quorate_share_group_backoff_records{{{PLACE}}}": "1"},
        "between two nights": {
            f"quorate_group_lag_age_seconds{{{PLACE}}}": "7200+60",
            f"quorate_group_committed_offset{{{PLACE}}}": "7",
            'quorate_share_group_deliveries_total{group="g"}': "7",
        },
        "the next night": {
            f"quorate_group_lag_age_seconds{{{PLACE}}}": "80000+60x20 81200-600",
            f"quorate_group_committed_offset{{{PLACE}}}": "7x20 7+100",
        },
    }
    series = [each for job, changes in stories.items() for each in cluster(job, changes)]
    ever = 'count_over_time(ALERTS{alertstate="firing",alertname=~".*Group.*"}[1h])'
    evaluate(tmp_path, series, [{"expr": ever, "eval_time": f"{MINUTES}m", "exp_samples": []}])


def standing(lag: int, age: int, members: str, *, commits=True, stalls=False, share=False):
    """The series of a group that reads nothing."""
    kind = "share_group" if share else "group"
    series = {
        f"quorate_{kind}_lag{{{PLACE}}}": f"{lag}",
        f"quorate_{kind}_lag_age_seconds{{{PLACE}}}": f"{age}+60",
        'quorate_group_members{group="g"}': members,
    }
    if share:
        series['quorate_share_group_deliveries_total{group="g"}'] = "7"
        series[f"quorate_share_group_locked_records{{{PLACE}}}"] = members
    else:
        series['quorate_group_lag_records{group="g"}'] = f"{lag}"
    if commits and not share:
        series[f"quorate_group_committed_offset{{{PLACE}}}"] = "7"
    if stalls:
        series[f"quorate_group_stalled_seconds{{{PLACE}}}"] = "0+60"
    return series


def test_which_groups_that_stand_still_raise_an_alert(tmp_path: Path) -> None:
    brief, long = "0x3 1x3 0", "1x29 0"
    skipped = {'quorate_group_committed_offset{group="g",topic="t",partition="1"}': "7"}
    stories = {
        "one-off consumer": (standing(900, 0, brief, stalls=True), None),
        "one-off worker": (standing(900, 0, brief, stalls=True, share=True), None),
        "never commits": (standing(90, 0, "1", commits=False, stalls=True), None),
        "began at the end": (standing(5000, DAY, "1", commits=False) | skipped, None),
        "nightly job": (standing(5000, DAY // 2, brief), None),
        "died on a quiet topic": (standing(1, 0, long, stalls=True), "GroupStuck"),
        "died at once": (standing(5000, 0, brief, stalls=True), "GroupStuck"),
        "fails on new records": (standing(500, 0, "1", commits=False, stalls=True), "GroupStuck"),
        "fails on old records": (standing(5000, 600, "1", commits=False), "GroupLagging"),
        "died hours ago": (standing(5000, 7200, long), "GroupLagging"),
        "missed a night": (standing(5000, 2 * DAY, "0"), "GroupLagging"),
        "hangs": (standing(5000, 0, "1", stalls=True, share=True), "ShareGroupLagging"),
    }
    series = [
        {"series": name.replace("{", f'{{job="{job}",'), "values": f"{values}x{MINUTES}"}
        for job, (own, _) in stories.items()
        for name, values in own.items()
    ]
    firing = {
        "expr": 'group by (job, alertname) (ALERTS{alertstate="firing"})',
        "eval_time": f"{MINUTES}m",
        "exp_samples": [
            {"labels": f'{{job="{job}",alertname="Quorate{alert}"}}', "value": 1}
            for job, (_, alert) in stories.items()
            if alert
        ],
    }
    evaluate(tmp_path, series, [firing])


@pytest.mark.parametrize("up", ["0", "_"])
def test_a_named_job_is_missed_although_it_was_never_seen(tmp_path: Path, up: str) -> None:
    firing = {
        "expr": 'group by (job, severity) (ALERTS{alertstate="firing"})',
        "eval_time": "5m",
        "exp_samples": [{"labels": '{job="a",severity="critical"}', "value": 1}],
    }
    evaluate(tmp_path, [{"series": 'up{job="a"}', "values": f"{up}x9"}], [firing], job="a")


@pytest.mark.parametrize("alive", [3, 1, 0])
def test_the_dashboard_counts_brokers_that_nobody_is_left_to_fence(tmp_path: Path, alive) -> None:
    led = 2 if alive == 3 else 0
    figures = {"brokers_active": 3, "brokers_fenced": 0, "cluster_partitions": 6}
    figures |= {"partitions_led": led, "cluster_partitions_offline": 0, "controller_active": 0}
    series = [
        {
            "series": f'quorate_{name}{{job="a",instance="{node}"}}',
            "values": f"{value}x9" if node < alive else f"{value} stale",
        }
        for name, value in figures.items()
        for node in range(3)
    ]
    shown = {"Brokers up": alive, "Brokers down": 3 - alive, "Without a leader": 6 - 3 * led}
    panels = {panel["title"]: panel for panel in for_grafana("cluster")["panels"]}
    queries = [
        {
            "expr": panels[title]["targets"][0]["expr"].replace("$job", "a"),
            "eval_time": "9m",
            "exp_samples": [{"labels": "{}", "value": value}],
        }
        for title, value in shown.items()
    ]
    evaluate(tmp_path, series, queries)


def evaluate(tmp_path: Path, series: list[dict], queries: list[dict], job: str = "") -> None:
    (tmp_path / "rules.yaml").write_text(as_yaml(rule_file(job)))
    test = {"interval": "1m", "input_series": series, "promql_expr_test": queries}
    file = {"rule_files": ["rules.yaml"], "evaluation_interval": "1m", "tests": [test]}
    (tmp_path / "tests.yaml").write_text(json.dumps(file))
    promtool("test", "rules", tmp_path / "tests.yaml")
