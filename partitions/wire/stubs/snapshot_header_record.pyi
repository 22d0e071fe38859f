# Written by `python -m partitions.wire.stubgen`; do not edit. Versions 0-0.
from collections.abc import Sequence
from partitions.wire.messages import Message, Records, Request, Response

class SnapshotHeaderRecord(Message):
    version: int = ...
    last_contained_log_timestamp: int = ...
