"""An ordinary request of every API that is served, and a broker that can answer them all."""

from dataclasses import replace
from typing import Any

from metadata.cluster.quorum.description import QuorumView
from metadata.cluster.settings.kinds import FILLING
from partitions.broker.api import (
    APIS,
    BY_KEY,
    ControllerReply,
    ItemOutcome,
    ProducerIdReply,
    QuorumReply,
)
from partitions.broker.replicas.interface import AppendOutcome, EpochEnd, TrimOutcome
from partitions.broker.security import ANONYMOUS, AclAuthorizer
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire.permissions import DELEGATION_TOKENS, SHARE_GROUP_STATES
from tests.kits.broker.bodies import classes_of, request_body
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.groups import (
    MEMBER,
    SESSION_MS,
    commit_request,
    consumer_group_records,
    coordinating,
    go_on,
    group_record,
    offset_record,
)
from tests.kits.broker.requests import batch, descriptions, fetch, produce
from tests.kits.broker.streams_groups import stream, streams_requests
from tests.kits.broker.transactions import (
    OPEN,
    coordinate,
    transaction_record,
    transaction_requests,
)
from tests.partitions.broker.api.share_groups.kit import share, share_requests

EVERY_VERSION = [(api, version) for api in APIS for version in range(api.first, api.last + 1)]
IDS = [f"{api.key.name.lower()}-{version}" for api, version in EVERY_VERSION]


def request(key: int, version: int, topic_id: bytes) -> Any:
    """An ordinary request of each API about topic `t`."""
    m = classes_of(key)
    makers: dict[int, Any] = {
        0: lambda: produce(("t", 0, batch()), topic_id=topic_id),
        1: lambda: fetch(("t" if version < 13 else "", 0, 0), topic_id=topic_id),
        2: lambda: m.ListOffsetsRequest(
            replica_id=-1,
            topics=[
                m.ListOffsetsTopic(
                    name="t",
                    partitions=[m.ListOffsetsPartition(partition_index=0, timestamp=-1)],
                )
            ],
        ),
        3: lambda: m.MetadataRequest(
            topics=[m.MetadataRequestTopic(name="t")], allow_auto_topic_creation=True
        ),
        18: lambda: m.ApiVersionsRequest(
            client_software_name="test", client_software_version="1.0"
        ),
        19: lambda: m.CreateTopicsRequest(
            topics=[m.CreatableTopic(name="new", num_partitions=1, replication_factor=1)]
        ),
        20: lambda: m.DeleteTopicsRequest(
            topic_names=["t"] if version < 6 else [],
            topics=[m.DeleteTopicState(name="t")] if version >= 6 else [],
            timeout=1000,
        ),
        21: lambda: m.DeleteRecordsRequest(
            timeout=1000,
            topics=[
                m.DeleteRecordsTopic(
                    name="t", partitions=[m.DeleteRecordsPartition(partition_index=0, offset=1)]
                )
            ],
        ),
        22: lambda: m.InitProducerIdRequest(transactional_id=None, transaction_timeout=1000),
        23: lambda: m.OffsetForLeaderEpochRequest(
            topics=[
                m.OffsetForLeaderTopic(
                    topic="t", partitions=[m.OffsetForLeaderPartition(partition=0, leader_epoch=5)]
                )
            ]
        ),
        **_admin_requests(m),
        **_own_requests(m),
        **_sasl_requests(m),
        **_acl_requests(m),
        **transaction_requests(key, topic_id),
        **_requests_of_missing_features(key, topic_id),
        **share_requests(key, topic_id),
        **streams_requests(key),
    }
    return makers[key]() if key in makers else group_request(key, version, topic_id)


def _requests_of_missing_features(key: int, topic_id: bytes) -> dict[int, Any]:
    """Build the requests with one item in every array."""
    values = {"string": "t", "uuid": topic_id, "bytes": b"x"}

    def value(field: Any, kind: str) -> Any:
        return "/data/1" if field.name == "path" else values.get(kind, 0)

    def make() -> Any:
        return request_body(key, BY_KEY[key].last, value, lambda path: 1)

    return dict.fromkeys((34, 93, 94, *DELEGATION_TOKENS, *SHARE_GROUP_STATES), make)


def _own_requests(m: Any) -> dict[int, Any]:
    return {
        21000: lambda: m.ListStoredFoldersRequest(folder=""),
        21001: lambda: m.DescribeStoredTopicRequest(folder="c/" + "0" * 32, partitions=[0]),
        21002: lambda: m.DescribeTiersRequest(topics=["t"]),
        21080: lambda: m.TakeOverObjectStoreRequest(validate_only=True),
        21003: lambda: m.ResumeTieringRequest(topic="t", stop_id="shown"),
        21060: lambda: m.AlterWishesRequest(action="refill", broker_id=1),
        21061: lambda: m.ListWishesRequest(),  # noqa: PLW0108
        21095: lambda: m.AlterQueueRequest(group_id="shares", added_topics=["t"]),
        21096: lambda: m.DescribeQueuesRequest(group_ids=["shares"]),
        21097: lambda: m.DescribeRetentionRequest(topics=["t"]),
        21090: lambda: m.DescribeSharePartitionRequest(group_id="shares", topic="t"),
        21091: lambda: m.DescribeCommittedSequenceRequest(topic="t", producer_id=7),
        21004: lambda: m.CompactTopicRequest(topic="t"),
        21005: lambda: m.DescribeCompactionRequest(topic="t"),
        21006: lambda: m.ImportBatchesRequest(
            topics=[m.ImportTopic(name="t", partitions=[m.ImportPartition(end=5, log_start=2)])]
        ),
        21009: lambda: m.DescribeDelaysRequest(topic="t", max_records=1),
        21030: lambda: m.ListRefusedRequest(topic="t", with_contents=True),
        21031: lambda: m.RetryRefusedRequest(topic="t", offsets=[1]),
        21032: lambda: m.DropRefusedRequest(topic="t", offsets=[1]),
        21033: lambda: m.DescribeRoomStateRequest(topic="t"),
        21034: lambda: m.ImportRoomStateRequest(topic="t"),
        21010: lambda: m.CancelDelayedRequest(topic="t", offsets=[1]),
        21011: lambda: m.DescribeHealthRequest(),  # noqa: PLW0108
        21110: lambda: m.EndDrainWaitRequest(),  # noqa: PLW0108
        21120: lambda: m.DescribeCoordinatorsRequest(topic="__consumer_offsets"),
        21102: lambda: m.DescribeGroupStartsRequest(group_ids=["g"]),
        21103: lambda: m.ImportGroupStartsRequest(
            group_id="g", topics=[m.ImportedTopicStart(name="t", from_start=b"\x01")]
        ),
        21101: lambda: m.DescribeGroupActivityRequest(group_id="g"),
        21105: lambda: m.DescribeRecordAgesRequest(
            positions=[m.RecordPosition(topic="t", partition=0, offset=0)]
        ),
        21100: lambda: m.ListClientsRequest(),  # noqa: PLW0108
        21007: lambda: m.ExportScramCredentialsRequest(),  # noqa: PLW0108
        21008: lambda: m.ImportScramCredentialsRequest(
            credentials=[
                m.ImportedCredential(
                    user="alice", mechanism=1, salt=b"s", stored_key=bytes(32), server_key=bytes(32)
                )
            ]
        ),
    }


def _acl_requests(m: Any) -> dict[int, Any]:
    everything = {
        "resource_type_filter": 1,
        "resource_name_filter": None,
        "pattern_type_filter": 1,
        "principal_filter": None,
        "host_filter": None,
        "operation": 1,
        "permission_type": 1,
    }
    return {
        29: lambda: m.DescribeAclsRequest(**everything),
        30: lambda: m.CreateAclsRequest(
            creations=[
                m.AclCreation(
                    resource_type=2,
                    resource_name="t",
                    principal="User:alice",
                    host="*",
                    operation=3,
                    permission_type=3,
                )
            ]
        ),
        31: lambda: m.DeleteAclsRequest(filters=[m.DeleteAclsFilter(**everything)]),
    }


def _sasl_requests(m: Any) -> dict[int, Any]:
    return {
        17: lambda: m.SaslHandshakeRequest(mechanism="PLAIN"),
        36: lambda: m.SaslAuthenticateRequest(auth_bytes=b""),
        50: lambda: m.DescribeUserScramCredentialsRequest(users=None),
        51: lambda: m.AlterUserScramCredentialsRequest(
            upsertions=[
                m.ScramCredentialUpsertion(
                    name="alice", mechanism=1, iterations=4096, salt=b"s", salted_password=bytes(32)
                )
            ]
        ),
    }


def _admin_requests(m: Any) -> dict[int, Any]:
    """Those that ask about settings or change them, and about partitions."""
    return {
        32: lambda: m.DescribeConfigsRequest(
            resources=[
                m.DescribeConfigsResource(
                    resource_type=2, resource_name="t", configuration_keys=None
                )
            ],
            include_synonyms=True,
            include_documentation=True,
        ),
        33: lambda: m.AlterConfigsRequest(
            resources=[m.AlterConfigsResource(resource_type=2, resource_name="t", configs=[])]
        ),
        44: lambda: m.IncrementalAlterConfigsRequest(
            resources=[m.AlterConfigsResource(resource_type=2, resource_name="t", configs=[])]
        ),
        37: lambda: m.CreatePartitionsRequest(
            topics=[m.CreatePartitionsTopic(name="t", count=2, assignments=None)], timeout=1000
        ),
        **descriptions(m),
    }


def group_request(key: int, version: int, topic_id: bytes) -> Any:
    """The same of group `g`, whose member is MEMBER, of `empty`, which has none, and of `new`, a
    consumer group."""
    m = classes_of(key)
    member = {"group_id": "g", "member_id": MEMBER}
    makers: dict[int, Any] = {
        8: lambda: commit_request(
            "g", (0, 5), topic_id=topic_id, member_id=MEMBER, generation_id_or_member_epoch=1
        ),
        9: lambda: m.OffsetFetchRequest(
            group_id="g",
            topics=[m.OffsetFetchRequestTopic(name="t", partition_indexes=[0])],
            groups=[m.OffsetFetchRequestGroup(group_id="g", topics=None)] if version >= 8 else [],
        ),
        10: lambda: m.FindCoordinatorRequest(key="g", coordinator_keys=["g"], key_type=0),
        11: lambda: m.JoinGroupRequest(
            **member,
            session_timeout=SESSION_MS,
            rebalance_timeout=SESSION_MS,
            protocol_type="consumer",
            protocols=[m.JoinGroupRequestProtocol(name="range", metadata=b"")],
        ),
        12: lambda: m.HeartbeatRequest(**member, generation_id=1),
        13: lambda: m.LeaveGroupRequest(**member, members=[m.MemberIdentity(member_id=MEMBER)]),
        14: lambda: m.SyncGroupRequest(
            **member, generation_id=1, protocol_type="consumer", protocol_name="range"
        ),
        15: lambda: m.DescribeGroupsRequest(groups=["g"], include_authorized_operations=True),
        16: m.ListGroupsRequest if key == 16 else None,
        68: lambda: m.ConsumerGroupHeartbeatRequest(
            group_id="new", member_id=MEMBER, member_epoch=1, topic_partitions=None
        ),
        69: lambda: m.ConsumerGroupDescribeRequest(
            group_ids=["new"], include_authorized_operations=True
        ),
        42: lambda: m.DeleteGroupsRequest(groups_names=["empty"]),
        47: lambda: m.OffsetDeleteRequest(
            group_id="empty",
            topics=[
                m.OffsetDeleteRequestTopic(
                    name="t", partitions=[m.OffsetDeleteRequestPartition(partition_index=0)]
                )
            ],
        ),
    }
    return makers[key]()


def broker() -> tuple[FakeServices, bytes]:
    """A broker with one topic that holds three records, and three groups."""
    services, _ = coordinating(
        group_record("g"), offset_record("empty", 0, 7), *consumer_group_records("new")
    )
    services.authorizer = AclAuthorizer(lambda: services.image().acls, [str(ANONYMOUS)])
    coordinate(services, transaction_record(OPEN))
    replica = services.replicas[services.topics["t"].topic_id, 0]
    replica.store(3)
    replica.config = replace(replica.config, state=FILLING)
    services.topic_settings["t"] = {"cleanup.policy": "compact,delete"}
    replica.epoch_ends = {5: EpochEnd(5, 3)}
    share(services, MEMBER)
    stream(services)
    return services, replica.topic_id


def complete(services: FakeServices) -> None:
    """Whatever waits is done, successfully."""
    for on_id in services.allocations:
        on_id(ProducerIdReply(ErrorCode.NONE, 77))
    go_on(services)
    for replica in services.replicas.values():
        replica.commit()
        for offset, on_done in replica.trims:
            on_done(TrimOutcome(ErrorCode.NONE, offset))
        ends, replica.ends = replica.ends, []
        for _, on_end in ends:
            on_end(AppendOutcome(ErrorCode.NONE, 3, -1, 0))
    for _, _, on_reply in services.calls:
        on_reply(ControllerReply(ErrorCode.NONE, None, (ItemOutcome(ErrorCode.NONE),)))
    for _, moves, on_begun in services.moves:
        for move in moves:
            services.lead(move.group, 7, move.node)
        on_begun((None,) * len(moves))
    for on_view in services.quorum_questions:
        on_view(QuorumReply(ErrorCode.NONE, None, QuorumView(1, 5, 9, (), ())))


def error_codes(value: Any) -> list[int]:
    """Every error code anywhere in a response."""
    if isinstance(value, list | tuple):
        return [code for item in value for code in error_codes(item)]
    found: list[int] = []
    for name in getattr(value, "__slots__", ()):
        field = getattr(value, name)
        found += [field] if name.endswith("error_code") else error_codes(field)
    return found
