# Written by `python -m docs.generators.wire_stubs`; do not edit. Versions 0-0.
from collections.abc import Sequence
from partitions.protocol.wire.messages import Message, Records, Request, Response

class ControlRecordTypeSchema(Message):
    type_: int = ...
