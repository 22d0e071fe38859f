"""A network with two brokers and one partition, whose responses a test decides."""

from partitions.clients.kafka import Address, Client
from partitions.clients.kafka.offsets import EARLIEST
from partitions.clients.kafka.sockets import Sockets
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch

LEADER, FOLLOWER = Address("leader.invalid", 1), Address("follower.invalid", 2)


class ScriptedKafka(Sockets):
    """The topic t has a batch for each offset. A Fetch gets two and a half, as from Kafka."""

    def __init__(self, end):
        super().__init__("test")
        self.first, self.end, self.clock_s = 0, end, 0.0
        self.epoch, self.first_epochs_end, self.topic_id = 1, end, b"1" * 16
        self.errors, self.fetched = [], []
        self.is_receiving, self.is_down, self.waits_ms = False, False, []
        self.leader, self.throttles_ms, self.versions = LEADER, [], []
        self.unreachable, self.stale, self.unlisted = set(), set(), set()
        """A stale broker has no records, and no error either."""

    def client(self):
        return Client(self, [LEADER], timeout_s=5)

    def now_s(self):
        return self.clock_s

    def connection(self, address):
        return ScriptedConnection(self, address)

    def records(self, offset):
        batches = [
            build_batch([Record(value=b"v")], base_timestamp=1, base_offset=n, leader_epoch=1)
            for n in range(offset, self.end)[:3]
        ]
        return b"".join(batches)[: -30 if len(batches) == 3 else None]

    def fetch(self, address, request):
        self.fetched.append(address)
        self.waits_ms.append(request.max_wait)
        asked, part = request.topics[0].partitions[0], wire.fetch.PartitionData()
        if self.throttles_ms:
            return wire.fetch.FetchResponse(throttle_time=self.throttles_ms.pop())
        if address in self.stale:
            part.records = b""
        elif self.errors:
            part.error_code = self.errors.pop()
        elif asked.current_leader_epoch != self.epoch:
            part.error_code = ErrorCode.FENCED_LEADER_EPOCH
        elif asked.last_fetched_epoch == 1 and self.first_epochs_end < asked.fetch_offset:
            part.diverging_epoch = wire.fetch.EpochEndOffset(
                epoch=1, end_offset=self.first_epochs_end
            )
        elif not self.first <= asked.fetch_offset <= self.end:
            part.error_code = ErrorCode.OFFSET_OUT_OF_RANGE
        elif request.rack_id and address == LEADER:
            part.preferred_read_replica = FOLLOWER.port
        else:
            part.records = self.records(asked.fetch_offset)
        topic = wire.fetch.FetchableTopicResponse(topic="t", partitions=[part])
        return wire.fetch.FetchResponse(responses=[topic])

    def metadata(self, address, request):
        schema = wire.metadata
        part = schema.MetadataResponsePartition(leader_id=self.leader.port, leader_epoch=self.epoch)
        topic = schema.MetadataResponseTopic(name="t", topic_id=self.topic_id, partitions=[part])
        brokers = [
            schema.MetadataResponseBroker(node_id=port, host=host, port=port)
            for host, port in (LEADER, FOLLOWER)
            if (host, port) not in self.unlisted
        ]
        return schema.MetadataResponse(brokers=brokers, topics=[topic])

    def list_offsets(self, address, request):
        schema, is_first = wire.list_offsets, request.topics[0].partitions[0].timestamp == EARLIEST
        part = schema.ListOffsetsPartitionResponse(offset=self.first if is_first else self.end)
        topic = schema.ListOffsetsTopicResponse(name="t", partitions=[part])
        return schema.ListOffsetsResponse(topics=[topic])

    def api_versions(self, address, request):
        served = [wire.api_versions.ApiVersion(api_key=x, max_version=99) for x in wire.ApiKey]
        return wire.api_versions.ApiVersionsResponse(api_keys=served)


class ScriptedConnection:
    is_closed = False

    def __init__(self, kafka, address):
        self._kafka, self._address = kafka, address

    @property
    def is_receiving_records(self):
        return self._kafka.is_receiving

    async def open(self, timeout_s): ...

    def close(self): ...

    async def request(self, request, version, timeout_s, alone=False):
        if request.API_KEY is wire.ApiKey.FETCH:
            self._kafka.versions.append(version)
        if self._kafka.is_down or self._address in self._kafka.unreachable:
            raise ConnectionResetError
        return getattr(self._kafka, request.API_KEY.name.lower())(self._address, request)
