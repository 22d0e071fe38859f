"""Rules and dashboards name only what exists, and the chart has the same ones."""

import json
import re
from itertools import combinations

import pytest

from cli.monitoring import alerts
from cli.monitoring.dashboards import DASHBOARDS, for_grafana
from cli.monitoring.queries import of_job
from docs.generators import chart
from partitions.broker.ops.collector import TABLE
from partitions.clients.copy.metrics import SECTION
from partitions.protocol.health_causes import OUTAGES, HealthCause
from raftlog.metrics.metric import MetricKind
from tests.kits.pages.links import anchors
from tests.releases import ROOT

SYMPTOMS = ROOT / "docs/reference/troubleshooting.md"
ALERTS = [alert for group in alerts.GROUPS.values() for alert in group]
OF_TARGETS = {"job", "instance", "broker"}
"""Prometheus adds the first two, and the supervisor of workers the third."""
SELECTOR = re.compile(r"(\w+)\{([^}]*)\}")
GROUPING = re.compile(r"\b(?:by|on) \(([^)]*)\)")


def series() -> dict[str, set[str]]:
    """The labels of each name that a scrape may have."""
    found: dict[str, set[str]] = {"up": set()}
    for metric in (each for same in (*TABLE.names.values(), SECTION.metrics) for each in same):
        labels = set(metric.labels)
        if metric.kind is MetricKind.HISTOGRAM:
            found |= {f"{metric.name}_sum": labels, f"{metric.name}_count": labels}
            found[f"{metric.name}_bucket"] = {*labels, "le"}
        else:
            found[metric.name] = labels
    return found


SERIES = series()


def unknown(query: str, shown: list[str]) -> list[str]:
    """The metrics and labels that do not exist, and metrics that `of_job` would not limit."""
    wrong, labels = [], set(OF_TARGETS)
    for name, matchers in SELECTOR.findall(query):
        own = SERIES.get(name, set()) | OF_TARGETS
        wrong += [] if name in SERIES else [name]
        wrong += [label for label in re.findall(r"(\w+)[=!]", matchers) if label not in own]
        labels |= own
    groupings = [each.split(", ") for each in GROUPING.findall(query)]
    wrong += [label for each in groupings for label in each if label not in labels]
    if kept := re.findall(r"\bby \(([^)]*)\)", query):
        labels &= set(kept[0].split(", "))
    wrong += [label for label in shown if label not in labels]
    rest = GROUPING.sub("", SELECTOR.sub("", query))
    return wrong + re.findall(r"\b(?:up\b|(?:quorate|kafka|etcd|grpc|process)_\w+)", rest)


def test_the_check_finds_wrong_names() -> None:
    query = 'sum by (topic, rack) (quorate_group_lag{user="a"} + quorate_gone{} + quorate_ready)'
    assert unknown(query, ["group"]) == ["user", "quorate_gone", "rack", "group", "quorate_ready"]


def test_alerts_name_what_exists_and_link_to_a_section() -> None:
    for alert in ALERTS:
        assert unknown(alert.query, re.findall(r"\$labels\.(\w+)", alert.summary)) == [], alert
        assert alert.section in anchors(ROOT / alerts.RUNBOOK) & anchors(SYMPTOMS), alert
    assert len({alert.name for alert in ALERTS}) == len(ALERTS)


def test_every_outage_has_a_critical_alert_and_every_cause_a_row_in_the_manual() -> None:
    critical = " ".join(alert.query for alert in ALERTS if alert.severity == alerts.CRITICAL)
    assert [cause for cause in OUTAGES if cause.value not in critical] == []
    page = SYMPTOMS.read_text()
    assert [cause for cause in HealthCause if cause.value not in page] == []


@pytest.mark.parametrize("name", DASHBOARDS)
def test_panels_name_what_exists_and_do_not_overlap(name: str) -> None:
    dashboard = for_grafana(name)
    variables = {each["name"]: each["query"] for each in dashboard["templating"]["list"]}
    for query in list(variables.values())[1:]:
        metric, label = re.fullmatch(r"label_values\((\w+).*, (\w+)\)", query).groups()
        assert label in SERIES[metric] | OF_TARGETS
    for panel in dashboard["panels"]:
        for target in panel.get("targets", ()):
            query, shown = target["expr"], re.findall(r"\{\{(\w+)\}\}", target["legendFormat"])
            assert unknown(query, shown) == [], panel["title"]
            assert set(re.findall(r"\$(\w+)", query)) <= {*variables, "__rate_interval"}
    for a, b in combinations([panel["gridPos"] for panel in dashboard["panels"]], 2):
        assert any(a[p] + a[s] <= b[p] or b[p] + b[s] <= a[p] for p, s in ("xw", "yh"))


def test_a_job_limits_every_metric_and_stays_text() -> None:
    assert of_job('a{} / b{c="d"}', "") == 'a / b{c="d"}'
    assert of_job('a{} / b{c="d"}', '{"}') == r'a{job="{\"}"} / b{job="{\"}", c="d"}'


def test_the_chart_has_the_same_files() -> None:
    folder = ROOT / "packaging/helm/quorate/files"
    found = {path.name: path.read_text() for path in folder.iterdir()}
    assert found == chart.files(), chart.__doc__


def test_the_commands_print_them(quorate) -> None:
    assert quorate("monitoring", "rules").out == alerts.as_yaml(alerts.rule_file())
    given = ("--job=a", "--runbook-url=https://a.example/t#top", "-o", "json")
    rule = json.loads(quorate("monitoring", "rules", *given).out)["groups"][0]["rules"][0]
    assert rule["expr"].startswith('up{job="a"}')
    assert rule["annotations"]["runbook_url"] == "https://a.example/t#a-broker-is-down"
    assert json.loads(quorate("monitoring", "dashboard", "store").out) == for_grafana("store")
