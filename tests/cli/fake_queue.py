"""A member of a queue, without brokers."""

from threading import Event
from types import SimpleNamespace
from typing import Any

from partitions.clients.kafka.groups.share_consumer import (
    RENEW,
    UNUSED,
    AcquiredRecord,
    PartitionId,
)
from partitions.protocol.records.record import Record

SESSION: Any = SimpleNamespace(lock_s=30.0, is_closed=False)


def message(offset: int = 0, deliveries: int = 1, **fields: Any) -> AcquiredRecord:
    record = Record(offset=offset, timestamp=5, **{"value": b"text", **fields})
    return AcquiredRecord(PartitionId(bytes(16), 0), record, deliveries, SESSION)


class FakeMember:
    """A queue without brokers."""

    def __init__(self, count: int) -> None:
        self.waiting = [message(offset) for offset in range(count)]
        self.locked: set[int] = set()
        self.locked_max = 0
        self.unused: list[int] = []
        self.renewed = Event()
        self.acknowledged: list[int] = []

    async def keep(self) -> None:
        pass

    async def fetch(self, count: int, wait_s: float) -> list[AcquiredRecord]:
        found, self.waiting = self.waiting[:count], self.waiting[count:]
        self.locked |= {each.record.offset for each in found}
        self.locked_max = max(self.locked_max, len(self.locked))
        return found

    async def acknowledge_due(self, due):
        return {position: await self.acknowledge(*each) for position, each in enumerate(due)}

    async def acknowledge(self, each: AcquiredRecord, kind: int) -> None:
        if kind == RENEW:
            self.renewed.set()
            return
        self.locked.remove(each.record.offset)
        if kind == UNUSED:
            self.unused.append(each.record.offset)
            self.waiting.insert(0, each)
        else:
            self.acknowledged.append(each.record.offset)
