"""Define the alerting rules for Prometheus. Each Prometheus job is one cluster or one store."""

import json
from typing import Any, Final, NamedTuple

from cli.monitoring.queries import BROKER, OUTAGES, of_job
from raftlog.engine.network.certificates import EXPIRES_SOON

RUNBOOK: Final = "docs/operate/troubleshooting.md"
CRITICAL, WARNING = "critical", "warning"


class Alert(NamedTuple):
    """One alerting rule for Prometheus."""

    name: str
    severity: str
    query: str
    lasts: str
    """The query has to hold for this long before the alert fires."""
    summary: str
    section: str
    """The anchor of the alert's section in the troubleshooting page."""
    for_one_job: str = ""
    """A further PromQL condition that fires the alert, but only in rules for one named Prometheus
    job.

    It uses generic metrics such as `up`, which would otherwise also match jobs that are not
    quorate.
    """


def _rises(counter: str) -> str:
    """Return a PromQL query that matches if a counter has increased in the last 15 minutes.

    It also matches a series that first appeared in that time, which `increase` alone would miss.
    """
    return f"increase({counter}{{}}[15m]) > 0 or ({counter}{{}} unless {counter}{{}} offset 15m)"


def _has_vanished(metric: str) -> str:
    """Return a PromQL query for the Prometheus jobs that exported `metric` within the last day, but
    no longer do.

    Testing `up == 0` is not enough, because `up` disappears too when a scrape target is removed.
    """
    return f"group by (job) (last_over_time({metric}{{}}[1d])) unless on (job) {metric}{{}}"


def _in_store(query: str) -> str:
    """Restrict a PromQL query to the instances that run quorate's key-value store.

    The store exports etcd's metric names, so the query would otherwise also match a real etcd,
    which has its own alerts.
    """
    return f"({query}) and on (job, instance) quorate_store_feature_level{{}}"


_AT: Final = "{{ $labels.instance }}{{ with $labels.broker }} (broker {{ . }}){{ end }}"
_JOB: Final = "{{ $labels.job }}"
_SOON_S: Final = int(EXPIRES_SOON.total_seconds())
_WITH_OWN_ALERT: Final = (
    f"{OUTAGES}|broker_slow|certificate_expires|disk_full|draining|waiting_room_keeps_records"
)
_PLACE: Final = "job, group, topic, partition"
_BEHIND_S: Final = 600
_NIGHTLY_S: Final = 26 * 3600
_BACKLOG: Final = 1000
_COMMITTED: Final = "quorate_group_committed_offset{}"
_MEMBERS: Final = "max by (job, group) (quorate_group_members{})"
_LAG: Final = 'max by (job, group) (quorate_group_lag_records{group!=""})'
_SHARE_LAG: Final = "sum by (job, group) (quorate_share_group_lag{})"
_UNREAD_AGE: Final = (
    f"quorate_group_lag_age_seconds{{}} and on ({_PLACE}) {_COMMITTED}"
    f" or quorate_group_lag_age_seconds{{}} unless on (job, group) {_COMMITTED}"
)
"""A group that commits elsewhere may have skipped a partition's old records on purpose."""


def _of_share_group(query: str) -> str:
    return f"sum by (job, group) ({query})"


def _leaves_backlog(lag: str, age: str, progress: str) -> str:
    """Return a PromQL query for the groups that read nothing of a large, old lag. One that has no
    members for most of the time is a periodic job, and may pause for a day."""
    oldest = f"max by (job, group) ({age})"
    is_service = f"{_MEMBERS} > 0 or avg_over_time(({_MEMBERS} > bool 0)[2d:10m]) > 0.4"
    return (
        f"({oldest} > {_NIGHTLY_S} or {oldest} > {_BEHIND_S} and ({is_service}))"
        f" and {lag} > {_BACKLOG} unless max by (job, group) ({progress}) > 0"
    )


def _falls_behind(age: str) -> str:
    """Return a PromQL query for the partitions whose lag is old, unless its age has fallen by a
    minute within ten. A group that catches up, as after a pause, needs no attention."""
    lately, before = (
        f"max by ({_PLACE}) (max_over_time({age}{{}}[5m]{shift}))" for shift in ("", " offset 10m")
    )
    return f"max by ({_PLACE}) ({age}{{}}) > {_BEHIND_S} unless {lately} < {before} - 60"


BROKERS: Final = (
    Alert(
        "QuorateNotScraped",
        WARNING,
        "up{} == 0 and on (job) max_over_time(quorate_build_info{}[1d])",
        "2m",
        f"{_AT} does not respond to Prometheus.",
        "a-broker-is-down",
    ),
    Alert(
        "QuorateClusterDown",
        CRITICAL,
        _has_vanished("quorate_build_info"),
        "2m",
        f"Nothing of {_JOB} responds to Prometheus.",
        "a-broker-is-down",
        for_one_job="absent(up{}) or max by (job) (up{}) == 0",
    ),
    Alert(
        "QuorateBrokerDown",
        CRITICAL,
        "max by (job) (quorate_brokers_fenced{}) > 0",
        "2m",
        f"Brokers of {_JOB} that are down: {{{{ $value }}}}.",
        "a-broker-is-down",
    ),
    Alert(
        "QuorateBrokerNotReady",
        WARNING,
        "quorate_ready{} == 0",
        "10m",
        f"{_AT} is not ready for clients. Its /readyz has the reasons.",
        "a-broker-is-down",
    ),
    Alert(
        "QuorateBrokerRestarting",
        WARNING,
        "changes(process_start_time_seconds{}[30m]) > 2 and on (job, instance) "
        "max_over_time(quorate_build_info{}[30m])",
        "1m",
        f"{_AT} has restarted {{{{ $value }}}} times in half an hour.",
        "a-broker-has-ended",
    ),
    Alert(
        "QuorateBrokerSlow",
        WARNING,
        'quorate_health_warnings{cause="broker_slow"} > 0',
        "2m",
        f"{_AT} stands still for a quarter of the time or more.",
        "a-broker-is-slow",
    ),
    Alert(
        "QuorateNoController",
        CRITICAL,
        "max by (job) (quorate_metadata_controller{}) < 0",
        "1m",
        f"No broker of {_JOB} knows a controller.",
        "no-controller-or-partitions-without-a-leader",
    ),
    Alert(
        "QuoratePartitionsOffline",
        CRITICAL,
        "max by (job) (quorate_cluster_partitions_offline{}) > 0",
        "1m",
        f"Partitions of {_JOB} without a leader: {{{{ $value }}}}.",
        "no-controller-or-partitions-without-a-leader",
    ),
    Alert(
        "QuoratePartitionsUnderMinIsr",
        CRITICAL,
        "sum by (job) (quorate_partitions_under_min_isr{}) > 0",
        "2m",
        f"Partitions of {_JOB} below min.insync.replicas: {{{{ $value }}}}.",
        "replicas-are-behind",
    ),
    Alert(
        "QuoratePartitionsUnderReplicated",
        WARNING,
        "sum by (job) (quorate_partitions_under_replicated{} - quorate_partitions_reassigning{})"
        " > 0",
        "10m",
        f"Partitions of {_JOB} with a replica that is down or behind: {{{{ $value }}}}.",
        "replicas-are-behind",
    ),
    Alert(
        "QuorateReplicasOffline",
        CRITICAL,
        "quorate_replicas_offline{} > 0",
        "1m",
        f"Replicas on {_AT} that are damaged or out of reach: {{{{ $value }}}}.",
        "corrupt-replica",
    ),
    Alert(
        "QuorateDiskFull",
        CRITICAL,
        "quorate_disk_nearly_full{} == 1",
        "1m",
        f"{_AT} refuses writes, because its disk is nearly full.",
        "full-disk",
    ),
    Alert(
        "QuorateDiskFillingUp",
        WARNING,
        "quorate_disk_free_bytes{} - quorate_disk_free_min_bytes{}"
        " < 0.25 * quorate_disk_size_bytes{} and"
        " predict_linear(quorate_disk_free_bytes{}[1h], 6 * 3600) < quorate_disk_free_min_bytes{}",
        "30m",
        f"At the rate of the last hour, the disk of {_AT} is full within six hours.",
        "full-disk",
    ),
    Alert(
        "QuorateDiskSlow",
        WARNING,
        "rate(quorate_wal_sync_seconds_sum{}[5m]) / rate(quorate_wal_sync_seconds_count{}[5m])"
        " > 0.25",
        "10m",
        f"A sync on {_AT} takes {{{{ $value | humanizeDuration }}}} on average.",
        "slow-disk",
    ),
    Alert(
        "QuorateDiskReadsFailing",
        WARNING,
        "rate(quorate_disk_read_failures_total{}[5m]) > 0",
        "10m",
        f"Reads of old data on {_AT} fail or time out.",
        "slow-disk",
    ),
    Alert(
        "QuorateCompactionFailing",
        WARNING,
        "quorate_partitions_uncleanable{} > 0",
        "30m",
        f"Partitions that {_AT} cannot compact: {{{{ $value }}}}.",
        "a-compacted-topic-keeps-growing",
    ),
    Alert(
        "QuorateTieredStorageFailing",
        WARNING,
        "quorate_remote_failing{} == 1",
        "15m",
        f"{_AT} has a problem with the object store.",
        "tiered-storage-fails",
    ),
    Alert(
        "QuorateClientsRefused",
        CRITICAL,
        f'sum by (job, cause) (quorate_health_warnings{{cause=~"{OUTAGES}"}}) > 0',
        "2m",
        f"Clients of {_JOB} fail: {{{{ $labels.cause }}}}. `quorate cluster health` says where.",
        "warnings",
    ),
    Alert(
        "QuorateCoordinatorFailing",
        CRITICAL,
        # The partition moves from broker to broker, and may work for a while in between.
        "max by (job, topic, partition) (max_over_time(quorate_coordinator_failed{}[2m])) > 0",
        "3m",
        f"The coordinator of {{{{ $labels.topic }}}}-{{{{ $labels.partition }}}} in {_JOB} "
        "keeps failing.",
        "a-coordinator-has-failed",
    ),
    Alert(
        "QuorateHealthWarning",
        WARNING,
        f'sum by (job, cause) (quorate_health_warnings{{cause!~"{_WITH_OWN_ALERT}"}}) > 0',
        "15m",
        f"`quorate cluster status` has a warning about {_JOB}: {{{{ $labels.cause }}}}.",
        "warnings",
    ),
    Alert(
        "QuorateExceptionContained",
        WARNING,
        _rises("quorate_contained_exceptions_total"),
        "1m",
        f"{_AT} has contained an unexpected exception in {{{{ $labels.place }}}}.",
        "an-exception-was-contained",
    ),
)

CLIENTS: Final = (
    Alert(
        "QuorateCertificateExpiring",
        WARNING,
        f"quorate_certificate_expiry_timestamp_seconds{{}} - time() < {_SOON_S}",
        "5m",
        f"The certificate of {{{{ $labels.listener }}}} on {_AT} expires soon, or has expired.",
        "a-certificate-expires",
    ),
    Alert(
        "QuorateTrustedCertificateExpiring",
        WARNING,
        f"0 < quorate_truststore_expiry_timestamp_seconds{{}} - time() < {_SOON_S}",
        "5m",
        f"A certificate that {{{{ $labels.listener }}}} on {_AT} trusts expires soon.",
        "a-certificate-expires",
    ),
    Alert(
        "QuorateLoginsFailing",
        WARNING,
        "sum by (job, listener) (rate(quorate_logins_failed_total{}[5m])) > 0.1",
        "10m",
        f"Authentications keep failing on {{{{ $labels.listener }}}} of {_JOB}.",
        "authentication-fails-or-connections-are-refused",
    ),
    Alert(
        "QuorateConnectionsRefused",
        WARNING,
        f"sum by (job, {BROKER}, reason) (rate(quorate_connections_refused_total{{}}[5m])) > 0.1",
        "10m",
        f"{_AT} keeps refusing connections: {{{{ $labels.reason }}}}.",
        "authentication-fails-or-connections-are-refused",
    ),
    Alert(
        "QuorateGroupLagging",
        WARNING,
        f"max by (job, group) (({_falls_behind('quorate_group_lag_age_seconds')})"
        f" and on ({_PLACE}) changes({_COMMITTED}[10m]) > 0) or "
        + _leaves_backlog(_LAG, _UNREAD_AGE, f"changes({_COMMITTED}[10m])"),
        "15m",
        "Group {{ $labels.group }} is {{ $value | humanizeDuration }} behind, and does not catch "
        "up.",
        "a-group-lags",
    ),
    Alert(
        "QuorateGroupStuck",
        WARNING,
        f"max by ({_PLACE}) (quorate_group_stalled_seconds{{}}) > {_BEHIND_S}"
        # A share group may take long for a record, or pause before it tries again.
        f" unless on ({_PLACE}) (quorate_share_group_locked_records{{}} > 0"
        " or quorate_share_group_backoff_records{} > 0)"
        # A consumer that has only run briefly leaves a small lag on purpose.
        f" unless on (job, group) (({_LAG} or {_SHARE_LAG}) <= {_BACKLOG}"
        f" unless count_over_time(({_MEMBERS} > 0)[2h:1m]) >= 20)"
        # One that never commits has probably read the records.
        " unless on (job, group) (max by (job, group) (quorate_group_lag{}) <= 100"
        f" unless on (job, group) {_COMMITTED})",
        "5m",
        "Group {{ $labels.group }} has left a record of {{ $labels.topic }}-"
        "{{ $labels.partition }} waiting for {{ $value | humanizeDuration }}.",
        "a-group-lags",
    ),
    Alert(
        "QuorateShareGroupLagging",
        WARNING,
        f"max by (job, group) ({_falls_behind('quorate_share_group_lag_age_seconds')})"
        f" and {_of_share_group('increase(quorate_share_group_deliveries_total{}[10m])')} > 0"
        # One old record that is being retried is no backlog.
        f" unless {_SHARE_LAG}"
        f" <= {_of_share_group('increase(quorate_share_group_deliveries_total{}[5m])')}"
        f" + {_of_share_group('quorate_share_group_locked_records{}')}"
        f" + {_of_share_group('quorate_share_group_backoff_records{}')} or "
        + _leaves_backlog(
            _SHARE_LAG,
            "quorate_share_group_lag_age_seconds{}",
            "increase(quorate_share_group_deliveries_total{}[10m])",
        ),
        "15m",
        "Share group {{ $labels.group }} is {{ $value | humanizeDuration }} behind, and does not "
        "catch up.",
        "a-group-lags",
    ),
    Alert(
        "QuorateGroupRebalancing",
        WARNING,
        "sum by (job, group) (increase(quorate_group_rebalances_total{}[10m])) > 5",
        "30m",
        "Group {{ $labels.group }} keeps rebalancing. Its coordinator's log has the causes.",
        "a-group-keeps-rebalancing",
    ),
    Alert(
        "QuorateTransactionStuck",
        WARNING,
        "max by (job, topic, partition) (quorate_partition_last_stable_offset_lag{}) > 0 and"
        " max by (job, topic, partition) (changes(quorate_partition_last_stable_offset{}[5m]))"
        " == 0",
        "20m",
        "Consumers of {{ $labels.topic }}-{{ $labels.partition }} wait for an open transaction.",
        "consumers-wait-for-a-transaction",
    ),
    Alert(
        "QuorateDelayedRecordsRefused",
        WARNING,
        "sum by (job) (quorate_delay_kept_records{}) > 0"
        " or sum by (job) (increase(quorate_delay_refused_records_total{}[15m])) > 0",
        "1m",
        f"The target of a delay topic of {_JOB} has refused records.",
        "delayed-records-do-not-arrive",
    ),
    Alert(
        "QuorateDeadLettersStuck",
        WARNING,
        "quorate_dead_letters_stuck_seconds{} > 300",
        "1m",
        f"{_AT} cannot write dead letters.",
        "dead-letters-are-stuck",
    ),
)

COPIES: Final = (
    Alert(
        "QuorateCopyDown",
        CRITICAL,
        "group by (job) (up{} == 0 and on (job, instance)"
        " last_over_time(quorate_copy_lag_seconds{}[1d]))"
        f" or ({_has_vanished('quorate_copy_lag_seconds')})",
        "10m",
        f"A backup or a mirror of {_JOB} does not respond to Prometheus.",
        "a-backup-or-a-mirror-fails",
    ),
    Alert(
        "QuorateCopyLagging",
        WARNING,
        "quorate_copy_lag_seconds{} > 900",
        "5m",
        f"The backup or mirror {_AT} is {{{{ $value | humanizeDuration }}}} behind its source.",
        "a-backup-or-a-mirror-fails",
    ),
    Alert(
        "QuorateCopyRefused",
        WARNING,
        "quorate_copy_refused_changes{} > 0",
        "5m",
        f"The target of the mirror {_AT} refuses offsets, settings, ACLs, quotas or users.",
        "a-backup-or-a-mirror-fails",
    ),
    Alert(
        "QuorateCopyIncomplete",
        CRITICAL,
        "quorate_copy_stopped_topics{} > 0 or increase(quorate_copy_faults_total{}[15m]) > 0"
        " or (quorate_copy_faults_total{} > 0 unless quorate_copy_faults_total{} offset 15m)",
        "1m",
        f"The backup or mirror {_AT} could not continue a partition.",
        "a-backup-or-a-mirror-fails",
    ),
)

STORE: Final = (
    Alert(
        "QuorateStoreNoLeader",
        CRITICAL,
        _in_store("etcd_server_has_leader{} == 0"),
        "1m",
        f"The store's member {_AT} knows no leader.",
        "the-store-has-no-leader-or-lacks-a-member",
    ),
    Alert(
        "QuorateStoreMemberDown",
        WARNING,
        "max by (job, Remote) ("
        + _in_store(
            f"etcd_network_active_peers{{}} == 0 and on (job, {BROKER}) "
            "etcd_server_is_leader{} == 1"
        )
        + ")",
        "5m",
        f"The leader of the store {_JOB} does not hear member {{{{ $labels.Remote }}}}.",
        "the-store-has-no-leader-or-lacks-a-member",
    ),
    Alert(
        "QuorateStoreNearlyFull",
        CRITICAL,
        "max by (job) ("
        + _in_store("etcd_mvcc_db_total_size_in_bytes{} / etcd_server_quota_backend_bytes{}")
        + ") > 0.95",
        "5m",
        f"The store {_JOB} uses {{{{ $value | humanizePercentage }}}} of its quota.",
        "the-store-is-full",
    ),
)

GROUPS: Final = {
    "quorate-brokers": BROKERS,
    "quorate-clients": CLIENTS,
    "quorate-copies": COPIES,
    "quorate-store": STORE,
}


def rule_file(job: str = "", runbook: str = RUNBOOK) -> dict[str, Any]:
    """Return all rules in the structure of Prometheus's rule file, for one job or for all.

    `runbook` is the URL of the troubleshooting page that the alerts link to.
    """
    return {
        "groups": [
            {"name": name, "rules": [_rule(alert, job, runbook) for alert in alerts]}
            for name, alerts in GROUPS.items()
        ]
    }


def _rule(alert: Alert, job: str, runbook: str) -> dict[str, Any]:
    query = f"({alert.query}) or {alert.for_one_job}" if job and alert.for_one_job else alert.query
    return {
        "alert": alert.name,
        "expr": of_job(query, job),
        "for": alert.lasts,
        "labels": {"severity": alert.severity},
        "annotations": {"summary": alert.summary, "runbook_url": f"{runbook}#{alert.section}"},
    }


def as_yaml(rules: dict[str, Any]) -> str:
    """Format the result of `rule_file` as YAML."""
    lines = ["groups:"]
    for group in rules["groups"]:
        lines += [f"  - name: {group['name']}", "    rules:"]
        for rule in group["rules"]:
            first, *rest = _mapping(rule)
            lines += [f"      - {first}", *[f"        {line}" for line in rest]]
    return "\n".join(lines) + "\n"


def _mapping(values: dict[str, Any]) -> list[str]:
    lines = []
    for key, value in values.items():
        if isinstance(value, dict):
            lines += [f"{key}:", *[f"  {line}" for line in _mapping(value)]]
        else:
            lines.append(f"{key}: {json.dumps(value, ensure_ascii=False)}")
    return lines
