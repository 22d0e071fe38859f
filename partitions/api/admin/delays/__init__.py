"""Our own requests about a partition of a delay topic, which its leader answers."""

from __future__ import annotations

from partitions.api.admin.delays.copies import describe_state, import_state
from partitions.api.admin.delays.refused import drop_refused, list_refused, retry_refused
from partitions.api.admin.delays.waiting import cancel, describe

__all__ = [
    "cancel",
    "describe",
    "describe_state",
    "drop_refused",
    "import_state",
    "list_refused",
    "retry_refused",
]
