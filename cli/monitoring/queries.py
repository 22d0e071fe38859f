"""What the PromQL queries of alerts and dashboards share.

Every metric in a query must be written with braces, as in `up{}`, so that the function `of_job` can
insert a `job="..."` matcher.
"""

import json
from typing import Final

BROKER: Final = "instance, broker"
"""Queries group by these two Prometheus labels to get one series per broker. `instance` alone is
not enough, because several brokers on one machine can share a metrics port."""
OUTAGES: Final = "writes_refused|no_group_coordinator|coordinator_failed|shared_address"
"""The causes of `quorate_health_warnings` that mean that clients' requests fail."""


def of_job(query: str, job: str) -> str:
    """Restrict every metric in a query to one Prometheus job. An empty `job` matches all jobs."""
    if not job:
        return query.replace("{}", "")
    matcher = f"job={json.dumps(job, ensure_ascii=False)}"
    first, *rest = query.split("{")
    return first + "".join(f"{{{matcher}{'' if each[0] == '}' else ', '}{each}" for each in rest)
