"""Partitions whose reads wait for the disk."""

from partitions.protocol.errors import ErrorCode
from raftlog.errors import WouldBlock
from tests.kits.broker.client import Client
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.requests import fetch

STORAGE_ERROR = ErrorCode.KAFKA_STORAGE_ERROR


class Rig:
    """Partitions with one batch each. Reads of the `cold` ones wait until the test ends them."""

    def __init__(self, partitions, cold, method="read"):
        self.services = FakeServices()
        self.replicas = self.services.add_topic("t", partitions)
        self.client = Client(self.services)
        self.cold, self.waits = set(cold), {}
        self.others = 0
        for replica in self.replicas:
            replica.store(1)
            setattr(replica, method, self._from_disk(replica.partition, getattr(replica, method)))
        self.size = len(self.replicas[0].batches[0])

    def _from_disk(self, number, read):
        def maybe(*arguments, **named):
            if number in self.cold:
                raise WouldBlock(lambda done, urgent: self.waits.__setitem__(number, done))
            return read(*arguments, **named)

        return maybe

    def end(self, number, error=None):
        self.cold.discard(number)
        self.waits.pop(number)(error)

    def fetch(self, offsets=None, **fields):
        parts = enumerate(offsets or [0] * len(self.replicas))
        fields = {"part_bytes": 1000, **fields}
        self.client.send(1, 12, fetch(*[("t", *part) for part in parts], **fields))

    def response(self, after_us=0):
        """The error or the bytes of each partition; None without a response."""
        self.services.reactor.advance(after_us)
        for _, body in self.client.receive():
            assert self.services.response_budget.used == self.others
            assert self.services.poll_budget.used == 0
            return [part.error_code or len(part.records) for part in body.responses[0].partitions]
        return None
