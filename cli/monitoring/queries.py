"""Queries in PromQL. Each metric in them has braces, even empty ones, so that a job fits in."""

from __future__ import annotations

import json
from typing import Final

BROKER: Final = "instance, broker"
"""The labels that tell brokers apart: several workers share an instance."""
OUTAGES: Final = "writes_refused|no_group_coordinator|shared_address"
"""The causes of `quorate_health_warnings` with which clients fail."""


def of_job(query: str, job: str) -> str:
    """The query for one job of Prometheus, or for all if `job` is empty."""
    if not job:
        return query.replace("{}", "")
    matcher = f"job={json.dumps(job, ensure_ascii=False)}"
    first, *rest = query.split("{")
    return first + "".join(f"{{{matcher}{'' if each[0] == '}' else ', '}{each}" for each in rest)
