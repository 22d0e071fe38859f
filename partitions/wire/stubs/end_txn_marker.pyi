# Written by `python -m partitions.wire.stubgen`; do not edit. Versions 0-0.
from collections.abc import Sequence
from partitions.wire.messages import Message, Records, Request, Response

class EndTxnMarker(Message):
    coordinator_epoch: int = ...
