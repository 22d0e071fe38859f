"""`python -m docs.generators.chart packaging/helm/quorate/files` writes what the chart installs.

Helm reads no file outside of a chart. Its templates replace the two placeholders in the rules.
"""

import json
import sys
from pathlib import Path

from cli.monitoring.alerts import as_yaml, rule_file
from cli.monitoring.dashboards import DASHBOARDS, for_grafana


def files() -> dict[str, str]:
    """The content of each file, by its name."""
    found = {f"{name}.json": json.dumps(for_grafana(name)) + "\n" for name in DASHBOARDS}
    return found | {"rules.yaml": as_yaml(rule_file("@JOB@", "@RUNBOOK@"))}


if __name__ == "__main__":
    for file, content in files().items():
        Path(sys.argv[1], file).write_text(content, encoding="utf-8")
