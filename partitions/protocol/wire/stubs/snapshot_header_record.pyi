# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 0-0.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class SnapshotHeaderRecord(Message):
    version: int = ...
    last_contained_log_timestamp: int = ...
