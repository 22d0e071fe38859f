"""Define the Grafana dashboards, and generate their JSON."""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from cli.monitoring.queries import BROKER, OUTAGES, of_job

_WIDTH: Final = 24
"""Grafana's grid has this many columns."""
_SOURCE: Final = {"type": "prometheus", "uid": "${datasource}"}
_EACH: Final = "{{instance}} {{broker}}"
_OVER: Final = "[$__rate_interval]"


class Panel(NamedTuple):
    """A panel of a dashboard shows a time series plot or, with `is_figure`, a single number."""

    title: str
    unit: str
    """Grafana's identifier, such as `Bps`."""
    queries: Mapping[str, str]
    """PromQL queries by legend."""
    is_figure: bool = False
    is_bad_above_zero: bool = False
    bad_below: int | None = None


class Dashboard(NamedTuple):
    """A dashboard has titled rows of panels about the Prometheus job that the viewer selects."""

    title: str
    marker: str
    """A metric: the drop-down `job` lists the Prometheus jobs that export it."""
    filters: Mapping[str, str]
    """The other drop-downs: for each label, the metric from which Grafana gets its values."""
    rows: Mapping[str, tuple[Panel, ...]]


def _figure(title: str, query: str, unit: str = "short", *, bad: bool = False) -> Panel:
    return Panel(title, unit, {"": query}, is_figure=True, is_bad_above_zero=bad)


def _at_least(title: str, query: str, minimum: int) -> Panel:
    return Panel(title, "none", {"": query}, is_figure=True, bad_below=minimum)


def _last_known(*metrics: str) -> str:
    """Return a query for a sum of cluster-wide gauges, with the last value if all brokers are
    down."""
    present = " + ".join([f"{metric}{{}}" for metric in metrics])
    last = " + ".join([f"last_over_time({metric}{{}}[1d])" for metric in metrics])
    return f"(max({present}) or max({last}))"


def _plot(title: str, unit: str, legend: str, query: str) -> Panel:
    return Panel(title, unit, {legend: query})


def _rate(counter: str, by: str = BROKER, where: str = "") -> str:
    return f"sum by ({by}) (rate({counter}{{{where}}}{_OVER}))"


def _p99(histogram: str, by: str = BROKER, where: str = "") -> str:
    return f"histogram_quantile(0.99, {_rate(f'{histogram}_bucket', f'le, {by}', where)})"


def _top(query: str) -> str:
    return f"topk(20, {query})"


_ACTIVE: Final = "max(quorate_brokers_active{})"
_UP: Final = f"(count(quorate_brokers_active{{}}) < {_ACTIVE} or {_ACTIVE} or vector(0))"
"""The number of brokers that are up: the unfenced ones or those that Prometheus can scrape,
whichever is lower.

The first alone would be wrong during an outage, because without a controller no broker gets fenced.
"""
_REGISTERED: Final = _last_known("quorate_brokers_active", "quorate_brokers_fenced")
_PARTITIONS: Final = _last_known("quorate_cluster_partitions")
_LEADERLESS: Final = (
    "max(quorate_cluster_partitions_offline{} and quorate_controller_active{} == 1)"
    f" or clamp_min({_PARTITIONS} - (sum(quorate_partitions_led{{}}) or vector(0)), 0)"
)
_CLUSTER: Final = {
    "Health": (
        _at_least("Brokers up", _UP, 1),
        _figure("Brokers down", f"{_REGISTERED} - {_UP}", bad=True),
        _at_least("Controller", "max(quorate_metadata_controller{}) or vector(-1)", 0),
        _figure("Partitions", _PARTITIONS),
        _figure("Without a leader", _LEADERLESS, bad=True),
        _figure("Under-replicated", "sum(quorate_partitions_under_replicated{})", bad=True),
        _figure("Below min ISR", "sum(quorate_partitions_under_min_isr{})", bad=True),
        _figure("Offline replicas", "sum(quorate_replicas_offline{})", bad=True),
        _figure("Full disks", "sum(quorate_disk_nearly_full{})", bad=True),
        _figure("Refusals", f'sum(quorate_health_warnings{{cause=~"{OUTAGES}"}})', bad=True),
    ),
    "Traffic": (
        _plot("Records in", "cps", _EACH, _rate("quorate_messages_in_total")),
        _plot("Bytes in", "Bps", _EACH, _rate("quorate_batch_bytes_in_total")),
        _plot("Bytes out", "Bps", _EACH, _rate("quorate_batch_bytes_out_total")),
        _plot("Requests", "reqps", "{{api}}", _rate("quorate_requests_total", "api")),
        _plot(
            "Errors in responses",
            "cps",
            "{{error}}",
            _rate("quorate_request_errors_total", "error"),
        ),
        _plot(
            "Produce latency, 99th percentile",
            "s",
            _EACH,
            _p99("quorate_request_duration_seconds", where='api="Produce"'),
        ),
    ),
    "Replication": (
        _plot("Partitions led", "short", _EACH, "quorate_partitions_led{}"),
        _plot("Elections won", "cps", _EACH, _rate("quorate_raft_leaderships_total")),
        _plot(
            "Entries that followers lack",
            "short",
            "broker {{replica}}",
            "sum by (replica) (quorate_replica_lag_entries{})",
        ),
    ),
    "Disks": (
        _plot("Free space", "bytes", _EACH, "quorate_disk_free_bytes{}"),
        _plot("Stored in partitions", "bytes", _EACH, "quorate_partitions_size_bytes{}"),
        _plot("Sync time, 99th percentile", "s", _EACH, _p99("quorate_wal_sync_seconds")),
    ),
    "Clients": (
        _plot("Connections", "short", _EACH, "quorate_connections{}"),
        Panel(
            "Refused connections and failed authentications",
            "cps",
            {
                "refused: {{reason}}": _rate("quorate_connections_refused_total", "reason"),
                "authentication: {{listener}}": _rate("quorate_logins_failed_total", "listener"),
            },
        ),
        _plot(
            "Time until certificates expire",
            "dtdurations",
            "{{listener}}",
            "min by (listener) (quorate_certificate_expiry_timestamp_seconds{}) - time()",
        ),
    ),
    "Processes": (
        _plot("Processor", "percentunit", _EACH, _rate("process_cpu_seconds_total")),
        _plot("Memory", "bytes", _EACH, "process_resident_memory_bytes{}"),
        _plot(
            "Longest pause of the event loop",
            "s",
            _EACH,
            'quorate_event_loop_pause_max_seconds{window="1m"}',
        ),
    ),
}

_TOPIC: Final = 'topic=~"$topic"'
_GROUP: Final = 'group=~"$group"'
_BOTH: Final = f"{_GROUP}, {_TOPIC}"


def _of_topics(title: str, unit: str, query: str) -> Panel:
    return _plot(title, unit, "{{topic}}", _top(query))


def _of_groups(title: str, unit: str, query: str) -> Panel:
    return _plot(title, unit, "{{group}}", _top(query))


_TOPICS: Final = {
    "Topics": (
        _of_topics("Records in", "cps", _rate("quorate_topic_messages_in_total", "topic", _TOPIC)),
        _of_topics("Bytes in", "Bps", _rate("quorate_topic_batch_bytes_in_total", "topic", _TOPIC)),
        _of_topics(
            "Bytes out", "Bps", _rate("quorate_topic_batch_bytes_out_total", "topic", _TOPIC)
        ),
        _of_topics(
            "Size of one replica",
            "bytes",
            "sum by (topic) (max by (topic, partition)"
            f" (quorate_partition_size_bytes{{{_TOPIC}}}))",
        ),
        _of_topics(
            "Under-replicated partitions",
            "short",
            f"sum by (topic) (kafka_topic_partition_under_replicated_partition{{{_TOPIC}}})",
        ),
        _of_topics(
            "Records behind open transactions",
            "short",
            "sum by (topic) (max by (topic, partition)"
            f" (quorate_partition_last_stable_offset_lag{{{_TOPIC}}}))",
        ),
    ),
    "Consumer groups": (
        _of_groups(
            "Lag in all topics", "short", f"max by (group) (quorate_group_lag_records{{{_GROUP}}})"
        ),
        _plot(
            "Lag by partition",
            "short",
            "{{group}}: {{topic}}-{{partition}}",
            _top(f"max by (group, topic, partition) (quorate_group_lag{{{_BOTH}}})"),
        ),
        _of_groups(
            "Age of the lag in all topics",
            "s",
            f"max by (group) (quorate_group_lag_age_max_seconds{{{_GROUP}}})",
        ),
        _plot(
            "Age of the lag by partition",
            "s",
            "{{group}}: {{topic}}-{{partition}}",
            _top(f"max by (group, topic, partition) (quorate_group_lag_age_seconds{{{_BOTH}}})"),
        ),
        _of_groups(
            "Records consumed",
            "cps",
            f"sum by (group) (clamp_min(deriv(quorate_group_committed_offset{{{_BOTH}}}{_OVER}),"
            " 0))",
        ),
        _of_groups("Members", "short", f"max by (group) (quorate_group_members{{{_GROUP}}})"),
        _of_groups(
            "Rebalances in ten minutes",
            "short",
            f"sum by (group) (increase(quorate_group_rebalances_total{{{_GROUP}}}[10m]))",
        ),
        Panel(
            "Missing from this dashboard",
            "short",
            {
                "{{of}} above the limit of rows": "sum by (of) (quorate_metrics_rows_left_out{})",
                "unknown lags": "sum(quorate_group_lags_unknown{})",
                "unknown ages": "sum(quorate_group_lag_ages_unknown{})",
            },
        ),
    ),
    "Share groups": (
        _of_groups("Lag", "short", f"sum by (group) (quorate_share_group_lag{{{_BOTH}}})"),
        _plot(
            "Age of the lag by partition",
            "s",
            "{{group}}: {{topic}}-{{partition}}",
            _top(
                f"max by (group, topic, partition) (quorate_share_group_lag_age_seconds{{{_BOTH}}})"
            ),
        ),
        _of_groups(
            "Deliveries", "cps", _rate("quorate_share_group_deliveries_total", "group", _GROUP)
        ),
        _of_groups(
            "Records given up", "cps", _rate("quorate_share_group_given_up_total", "group", _GROUP)
        ),
    ),
}

_STORE: Final = {
    "Health": (
        _at_least("Members with a leader", "sum(etcd_server_has_leader{}) or vector(0)", 1),
        _figure("Members without", "sum(1 - etcd_server_has_leader{})", bad=True),
        _figure("Keys", "max(etcd_debugging_mvcc_keys_total{})"),
        _figure("Leases", "max(quorate_store_leases{})"),
        _figure("Revision", "max(etcd_debugging_mvcc_current_revision{})", "none"),
        _figure(
            "Quota used",
            "max(etcd_mvcc_db_total_size_in_bytes{} / etcd_server_quota_backend_bytes{})",
            "percentunit",
        ),
    ),
    "Load": (
        Panel(
            "Operations",
            "ops",
            {
                "reads": f"sum(rate(etcd_mvcc_range_total{{}}{_OVER}))",
                "puts": f"max(rate(etcd_mvcc_put_total{{}}{_OVER}))",
                "deletes": f"max(rate(etcd_mvcc_delete_total{{}}{_OVER}))",
            },
        ),
        _plot("Watches", "short", _EACH, "etcd_debugging_mvcc_watcher_total{}"),
        _plot("Size", "bytes", _EACH, "etcd_mvcc_db_total_size_in_bytes{}"),
        _plot(
            "Calls of etcd's API",
            "reqps",
            "{{grpc_method}}: {{grpc_code}}",
            f"{_rate('grpc_server_handled_total', 'grpc_method, grpc_code')} > 0",
        ),
        _plot(
            "Time of these calls, 99th percentile",
            "s",
            "{{grpc_method}}",
            _p99("grpc_server_handling_seconds", "grpc_method", 'grpc_type="unary"'),
        ),
        _plot("Memory", "bytes", _EACH, "process_resident_memory_bytes{}"),
    ),
    "Consensus": (
        _plot("Pending writes", "short", _EACH, "etcd_server_proposals_pending{}"),
        _plot("Failed writes", "cps", _EACH, _rate("etcd_server_proposals_failed_total")),
        _plot(
            "New leaders in an hour",
            "short",
            _EACH,
            "increase(etcd_server_leader_changes_seen_total{}[1h])",
        ),
        _plot(
            "Sync time, 99th percentile", "s", _EACH, _p99("etcd_disk_wal_fsync_duration_seconds")
        ),
        _plot(
            "Round trips, 99th percentile",
            "s",
            "to {{To}}",
            _p99("etcd_network_peer_round_trip_time_seconds", "To"),
        ),
        _plot("Sent to peers", "Bps", _EACH, _rate("etcd_network_peer_sent_bytes_total")),
    ),
}

DASHBOARDS: Final = {
    "cluster": Dashboard("quorate: cluster", "quorate_ready", {}, _CLUSTER),
    "topics": Dashboard(
        "quorate: topics and groups",
        "quorate_ready",
        {"topic": "quorate_topic_messages_in_total", "group": "quorate_group_members"},
        _TOPICS,
    ),
    "store": Dashboard("quorate: store", "quorate_store_feature_level", {}, _STORE),
}


def for_grafana(name: str) -> dict[str, Any]:
    """Return the JSON model of the named dashboard, for importing or provisioning in Grafana."""
    dashboard = DASHBOARDS[name]
    return {
        "uid": f"quorate-{name}",
        "title": dashboard.title,
        "tags": ["quorate"],
        "schemaVersion": 39,
        "graphTooltip": 1,
        "refresh": "30s",
        "time": {"from": "now-1h", "to": "now"},
        "links": [{"type": "dashboards", "tags": ["quorate"], "keepTime": True}],
        "templating": {"list": _variables(dashboard)},
        "panels": [{"id": n, **each} for n, each in enumerate(_panels(dashboard), start=1)],
    }


def _variables(dashboard: Dashboard) -> list[dict[str, Any]]:
    def values(label: str, query: str) -> dict[str, Any]:
        return {
            "name": label,
            "type": "query",
            "datasource": _SOURCE,
            "query": f"label_values({query}, {label})",
            "refresh": 2,
            "sort": 1,
        }

    of_all = {"multi": True, "includeAll": True, "allValue": ".+"}
    chosen = {"current": {"text": "All", "value": "$__all"}}
    return [
        {"name": "datasource", "type": "datasource", "query": "prometheus"},
        values("job", dashboard.marker),
        *[
            values(label, of_job(f"{metric}{{}}", "$job")) | of_all | chosen
            for label, metric in dashboard.filters.items()
        ],
    ]


def _panels(dashboard: Dashboard) -> list[dict[str, Any]]:
    """Lay out the panels on Grafana's grid: single numbers share a line, and plots are three a
    line."""
    found: list[dict[str, Any]] = []
    top = 0
    for title, panels in dashboard.rows.items():
        place = {"x": 0, "y": top, "w": _WIDTH, "h": 1}
        found.append({"type": "row", "title": title, "gridPos": place})
        columns, height = (len(panels), 4) if panels[0].is_figure else (3, 8)
        for number, panel in enumerate(panels):
            line, column = divmod(number, columns)
            left = column * _WIDTH // columns
            width = (column + 1) * _WIDTH // columns - left
            place = {"x": left, "y": top + 1 + line * height, "w": width, "h": height}
            found.append({**_panel(panel), "gridPos": place})
        top = place["y"] + height
    return found


def _thresholds(*colors: tuple[str, int | None]) -> dict[str, Any]:
    """Build a Grafana panel's thresholds from pairs of a color and the value at which it begins.

    Grafana also uses the first color when data is missing, so callers must not make that one green.
    """
    return {"mode": "absolute", "steps": [{"color": c, "value": value} for c, value in colors]}


def _panel(panel: Panel) -> dict[str, Any]:
    defaults: dict[str, Any] = {"unit": panel.unit}
    if panel.is_bad_above_zero:
        defaults["thresholds"] = _thresholds(("text", None), ("green", 0), ("red", 1))
    elif panel.bad_below is not None:
        defaults["thresholds"] = _thresholds(("red", None), ("text", panel.bad_below))
    elif panel.is_figure:
        defaults["color"] = {"mode": "fixed", "fixedColor": "text"}
    return {
        "type": "stat" if panel.is_figure else "timeseries",
        "title": panel.title,
        "datasource": _SOURCE,
        "fieldConfig": {"defaults": defaults, "overrides": []},
        "targets": [
            {
                "refId": chr(ord("A") + number),
                "expr": of_job(query, "$job"),
                "legendFormat": legend,
                "instant": panel.is_figure,
            }
            for number, (legend, query) in enumerate(panel.queries.items())
        ],
    }
