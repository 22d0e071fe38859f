"""Where the relay puts an injected error, and which requests meet it."""

import pytest

from jepsen.links.kafka_errors import WITH_TOPICS, topic_key
from jepsen.links.kafka_relay import KafkaRelay, RequestFaults
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch
from partitions.protocol.wire import ApiKey, WireClient

DENIED = ErrorCode.TOPIC_AUTHORIZATION_FAILED
F, M, P = wire.fetch, wire.metadata, wire.produce


class Exchange:
    def __init__(self):
        self.faults = RequestFaults()
        self.relay = KafkaRelay(self.faults)
        self.client = WireClient("test")

    def __call__(self, version, request, response=None):
        """Return what the broker gets, if anything, and what the client gets."""
        key, arrived = request.API_KEY, None
        (chunk,) = self.relay.from_client(self.client.ask(key, version, request))
        if not chunk.to_client:
            header, arrived = wire.decode_request(chunk.data[4:])
            parts = wire.encode_response(
                key, version, header.correlation_id, response or request.RESPONSE()
            )
            (chunk,) = self.relay.from_server(b"".join(parts))
        ((_, answer),) = self.client.receive(chunk.data)
        return arrived, answer


@pytest.fixture
def exchange():
    return Exchange()


def fetch(*names, **fields):
    parts = [F.FetchPartition(partition=0, fetch_offset=7)]
    topics = [
        F.FetchTopic(topic=name, topic_id=name.encode() * 16, partitions=parts) for name in names
    ]
    return F.FetchRequest(topics=topics, max_wait=500, **fields)


def produce(sequence, acks=-1):
    batch = build_batch(
        [Record(value=b"x")], base_timestamp=1, producer_id=7, base_sequence=sequence
    )
    parts = [P.PartitionProduceData(index=0, records=bytes(batch))]
    topics = [P.TopicProduceData(name=name, partition_data=parts) for name in "ab"]
    return P.ProduceRequest(acks=acks, topic_data=topics)


def metadata():
    topics = [M.MetadataResponseTopic(name=name, topic_id=name.encode() * 16) for name in "ab"]
    return M.MetadataResponse(brokers=[M.MetadataResponseBroker(node_id=1)], topics=topics)


@pytest.mark.parametrize(
    ("api", "version", "struct", "field"),
    [
        ("Produce", 9, "TopicProduceData", "name"),
        ("Fetch", 12, "FetchTopic", "topic"),
        ("List_Offsets", 7, "ListOffsetsTopic", "name"),
        ("Metadata", 12, "MetadataRequestTopic", "name"),
        ("Offset_Commit", 8, "OffsetCommitRequestTopic", "name"),
        ("Txn_Offset_Commit", 3, "TxnOffsetCommitRequestTopic", "name"),
        ("Offset_For_Leader_Epoch", 4, "OffsetForLeaderTopic", "topic"),
        ("Create_Topics", 7, "CreatableTopic", "name"),
        ("Create_Partitions", 3, "CreatePartitionsTopic", "name"),
        ("Delete_Records", 2, "DeleteRecordsTopic", "name"),
    ],
)
def test_the_broker_gets_only_the_other_topics(exchange, api, version, struct, field):
    key, schema = ApiKey[api.upper()], getattr(wire, api.lower())
    fields = WITH_TOPICS[key]
    topics = [getattr(schema, struct)(**{field: name}) for name in "ab"]
    request = getattr(schema, f"{api.replace('_', '')}Request")(**{fields.request: topics})
    request = {"Produce": produce(0), "Fetch": fetch("a", "b")}.get(api, request)
    exchange.faults.fail_next(key, DENIED, topic="unused")
    exchange.faults.fail_next(key, DENIED, topic="a")
    arrived, answer = exchange(version, request)
    assert list(map(topic_key, getattr(arrived, fields.request))) == ["b"]
    assert list(map(topic_key, getattr(answer, fields.response))) == ["a"]
    assert exchange.faults.unmet() == [key.name]


@pytest.mark.parametrize("version", [12, 16])
def test_a_fetch_session_gets_the_error_in_partitions_that_it_does_not_repeat(exchange, version):
    exchange(12, M.MetadataRequest(topics=None), metadata())
    exchange(version, fetch("a", "b", session_epoch=0))
    exchange.faults.fail_next(ApiKey.FETCH, DENIED, topic="a")
    arrived, answer = exchange(version, fetch(session_id=5, session_epoch=1))
    assert (arrived.session_epoch, arrived.max_wait) == (-1, 0)
    assert [each.partitions[0].fetch_offset for each in arrived.topics] == [7]
    assert (answer.error_code, answer.responses[0].partitions[0].error_code) == (0, DENIED)


def test_a_request_that_cannot_show_a_fault_leaves_it(exchange):
    exchange(12, fetch("a", session_epoch=0))
    exchange.faults.fail_next(ApiKey.FETCH, DENIED)
    exchange.faults.lose_next(ApiKey.PRODUCE)
    forgotten = [F.ForgottenTopic(topic="a", partitions=[0])]
    exchange(12, fetch(session_id=5, session_epoch=1, forgotten_topics_data=forgotten))
    list(exchange.relay.from_client(exchange.client.ask(ApiKey.PRODUCE, 9, produce(0, acks=0))))
    assert exchange.faults.unmet() == ["FETCH", "PRODUCE"]


def test_an_error_of_a_fetch_session_is_at_the_top(exchange):
    exchange.faults.fail_next(ApiKey.FETCH, ErrorCode.FETCH_SESSION_ID_NOT_FOUND)
    _, answer = exchange(12, fetch("a"))
    assert answer.error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND and not answer.responses


def test_only_the_failed_topic_has_to_repeat_its_next_batch(exchange):
    exchange.faults.fail_next(ApiKey.PRODUCE, ErrorCode.NOT_ENOUGH_REPLICAS, topic="a")
    served = [exchange(9, produce(sequence))[0].topic_data for sequence in (0, 1, 0)]
    assert [list(map(topic_key, each)) for each in served] == [["b"], ["b"], ["a", "b"]]


@pytest.mark.parametrize("topics", [None, [M.MetadataRequestTopic(name="a")]])
def test_metadata_keeps_its_brokers(exchange, topics):
    exchange.faults.fail_next(ApiKey.METADATA, DENIED, topic="a")
    _, answer = exchange(13, M.MetadataRequest(topics=topics), metadata())
    assert answer.brokers and not answer.error_code
    assert {each.name: each.error_code for each in answer.topics} == {"a": DENIED, "b": 0}


@pytest.mark.parametrize("error", [ErrorCode.UNSTABLE_OFFSET_COMMIT, ErrorCode.NOT_COORDINATOR])
def test_offset_fetch_has_errors_of_groups_and_of_partitions(exchange, error):
    schema = wire.offset_fetch
    topic = schema.OffsetFetchResponseTopics(
        name="a", partitions=[schema.OffsetFetchResponsePartitions()]
    )
    response = schema.OffsetFetchResponse(groups=[schema.OffsetFetchResponseGroup(topics=[topic])])
    request = schema.OffsetFetchRequest(groups=[schema.OffsetFetchRequestGroup(topics=None)])
    exchange.faults.fail_next(ApiKey.OFFSET_FETCH, error)
    (group,) = exchange(8, request, response)[1].groups
    codes = [group.error_code, *(each.partitions[0].error_code for each in group.topics)]
    assert codes == ([error] if error == ErrorCode.NOT_COORDINATOR else [0, error])


@pytest.mark.parametrize(("key", "topic"), [(ApiKey.HEARTBEAT, "a"), (ApiKey.FETCH, ["a"])])
def test_a_topic_that_can_never_match_is_refused(exchange, key, topic):
    with pytest.raises(ValueError, match="topic"):
        exchange.faults.lose_next(key, topic=topic)


def share_fetch(epoch, *indexes, acknowledges=False, **fields):
    schema = wire.share_fetch
    batches = [schema.AcknowledgementBatch(acknowledge_types=[1])] * acknowledges
    parts = [
        schema.FetchPartition(partition_index=each, acknowledgement_batches=batches)
        for each in indexes
    ]
    topics = [schema.FetchTopic(topic_id=b"a" * 16, partitions=parts)]
    return schema.ShareFetchRequest(
        share_session_epoch=epoch, topics=topics, max_records=9, **fields
    )


@pytest.mark.parametrize(
    ("error", "fetches", "acks"),
    [
        (DENIED, [0, 1], [1]),
        (ErrorCode.CORRUPT_MESSAGE, [0, 1], []),
        (ErrorCode.INVALID_RECORD_STATE, [], [1]),
    ],
)
def test_a_share_fetch_fails_in_its_partitions_and_keeps_its_epoch(exchange, error, fetches, acks):
    exchange(2, share_fetch(0, 0, 1, 2))
    exchange.faults.fail_next(ApiKey.SHARE_FETCH, error)
    forgotten = [wire.share_fetch.ForgottenTopic(topic_id=b"a" * 16, partitions=[2])]
    request = share_fetch(1, 1, acknowledges=True, forgotten_topics_data=forgotten)
    arrived, answer = exchange(2, request)
    assert (arrived.share_session_epoch, arrived.max_records) == (1, 0 if fetches else 9)
    assert bool(arrived.topics[0].partitions[0].acknowledgement_batches) == (not acks)
    assert not answer.error_code
    parts = answer.responses[0].partitions
    assert [each.partition_index for each in parts if each.error_code == error] == fetches
    assert [each.partition_index for each in parts if each.acknowledge_error_code == error] == acks


def test_a_share_fetch_without_acknowledgements_can_only_fail_otherwise(exchange):
    exchange.faults.fail_next(ApiKey.SHARE_FETCH, ErrorCode.INVALID_RECORD_STATE)
    exchange.faults.fail_next(ApiKey.SHARE_FETCH, ErrorCode.SHARE_SESSION_NOT_FOUND)
    arrived, answer = exchange(2, share_fetch(0, 0))
    assert (arrived, answer.error_code) == (None, ErrorCode.SHARE_SESSION_NOT_FOUND)
    assert exchange.faults.unmet() == ["SHARE_FETCH"]
