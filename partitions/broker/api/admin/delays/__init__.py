"""Handles our own requests about a partition of a delay topic. The partition's leader serves them.

waiting  lists and cancels the records that wait for their due time
refused  lists, retries and drops the records that the target topic has refused
copies   exports and imports the state of delivery, for backups and mirrors
request  what these handlers share: finding the leader, waiting, and responding
"""

from partitions.broker.api.admin.delays.copies import describe_state, import_state
from partitions.broker.api.admin.delays.refused import drop_refused, list_refused, retry_refused
from partitions.broker.api.admin.delays.waiting import cancel, describe

__all__ = [
    "cancel",
    "describe",
    "describe_state",
    "drop_refused",
    "import_state",
    "list_refused",
    "retry_refused",
]
