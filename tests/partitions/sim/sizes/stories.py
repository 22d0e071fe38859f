"""Short uses of every API that stores what a client gives it, with one field at an extreme."""

import struct
from contextlib import suppress
from copy import deepcopy

from partitions.broker.api.registry import BY_KEY
from partitions.clients.kafka import ANY, ClientError, CoordinatorDestination, LeaderDestination
from partitions.clients.kafka.routing import KeyType
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey, Message
from partitions.testing.network import address_of
from tests.kits.broker import streams_groups as streams
from tests.kits.broker.bodies import classes_of

TOPIC = "t"
NO_SUCH_GROUP = (ErrorCode.INVALID_GROUP_ID, ErrorCode.GROUP_ID_NOT_FOUND)
NO_SPACE = "the version of the request has no space for the value"
CLIENT_ID = ("header", "client_id")
IDS = ("group_id", "transactional_id", "member_id", "group_instance_id")
"""They are changed in all requests of a story, and other fields in one kind of struct."""
SUBSCRIPTION = bytes.fromhex("0000 00000001 0001") + b"t" + bytes(4)


class Refused(Exception):
    """The story cannot go on."""


class Teller:
    """Sends a story's requests, in their lowest or highest versions, with `field` changed."""

    def __init__(self, cluster, name, *, lowest=False, field=None, change=None):
        self.cluster, self.name, self.lowest = cluster, name, lowest
        self.client = cluster.client()
        self.client.patience_us = 3_000_000
        self.fields = {CLIENT_ID: "client"}
        """All that the requests have, with a value."""
        self.errors = []
        self.field, self._change = field, change
        if field == CLIENT_ID:
            self.client.network.client_id = change("client")

    async def tell(self, story):
        with suppress(Refused):
            await story(self)
        self.client.close()

    async def ask(self, request, to=None, *, accept=()):
        request = self._walk(deepcopy(request))
        version = BY_KEY[request.API_KEY].advertised[1:][not self.lowest]
        try:
            return await self.client.request(
                to or _destination(request), request, version=version, accept=accept, wait_s=2
            )
        except (struct.error, OverflowError) as error:
            if "partitions/clients/kafka" not in _files_of(error):
                raise
            self.client.close()
            self.errors.append(NO_SPACE)
        except ClientError as error:
            self.errors.append(error.code.name)
        raise Refused

    def _walk(self, message):
        for name in message.__slots__:
            value = getattr(message, name)
            for each in value if isinstance(value, list) else [value]:
                if isinstance(each, Message):
                    self._walk(each)
            field = ("", name) if name in IDS else (type(message).__name__, name)
            if name == "member_id" and value != "m":
                continue  # The broker has chosen it.
            if (
                value is not None
                and value != ()
                and not name.endswith(("topic_id", "directory_id"))
            ):
                self.fields.setdefault(field, value)
                if field == self.field:
                    setattr(message, name, self._change(value))
        return message


def _files_of(error):
    names, trace = [], error.__traceback__
    while trace is not None:
        names.append(trace.tb_frame.f_code.co_filename)
        trace = trace.tb_next
    return " ".join(names)


def _destination(request):
    if hasattr(request, "group_id") and request.API_KEY != ApiKey.ADD_OFFSETS_TO_TXN:
        return CoordinatorDestination(request.group_id)
    name = getattr(request, "transactional_id", None)
    name = getattr(request, "v3_and_below_transactional_id", name)
    return ANY if name is None else CoordinatorDestination(name, KeyType.TRANSACTION)


def _topic_id(teller):
    return teller.cluster.running()[0].broker.metadata.image.topic(TOPIC).topic_id


# --- groups and transactions


async def offsets(teller, **member):
    m = wire.offset_commit
    part = m.OffsetCommitRequestPartition(committed_offset=1, committed_metadata="noted")
    topic = m.OffsetCommitRequestTopic(name=TOPIC, topic_id=_topic_id(teller), partitions=[part])
    member = member or {"generation_id_or_member_epoch": -1}
    await teller.ask(m.OffsetCommitRequest(group_id=teller.name, topics=[topic], **member))


async def classic(teller, instance=None):
    m, who = wire.join_group, {"group_id": teller.name, "group_instance_id": instance}
    protocols = [m.JoinGroupRequestProtocol(name="range", metadata=SUBSCRIPTION)]
    request = m.JoinGroupRequest(protocol_type="consumer", protocols=protocols, reason="r", **who)
    request.session_timeout = request.rebalance_timeout = 1_800_000
    joined = await teller.ask(request, accept=[ErrorCode.MEMBER_ID_REQUIRED])
    if joined.error_code:
        request.member_id = joined.member_id
        joined = await teller.ask(request)
    m, member = wire.sync_group, {"member_id": joined.member_id}
    given = [m.SyncGroupRequestAssignment(assignment=SUBSCRIPTION[:9] + bytes(8), **member)]
    request = m.SyncGroupRequest(generation_id=joined.generation_id, **who, **member)
    request.assignments, request.protocol_type, request.protocol_name = given, "consumer", "range"
    await teller.ask(request)


async def static(teller):
    await classic(teller, "instance")


async def consumer(teller):
    request = wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest(
        group_id=teller.name,
        member_id="m",
        instance_id="instance",
        rack_id="rack",
        rebalance_timeout=60_000,
        subscribed_topic_names=[TOPIC],
        subscribed_topic_regex="t.*",
        server_assignor="range",
        topic_partitions=[],
    )
    joined = await teller.ask(request)
    if not teller.lowest:
        await offsets(teller, member_id="m", generation_id_or_member_epoch=joined.member_epoch)


async def converted(teller):
    """A classic group becomes one of the new protocol, which a classic member then joins."""
    await classic(teller, "first")
    await consumer(teller)
    await classic(teller, "first")


async def share(teller):
    member = {"group_id": teller.name, "member_id": "m"}
    m = wire.alter_share_group_offsets
    part = m.AlterShareGroupOffsetsRequestPartition(partition_index=0, start_offset=0)
    topic = m.AlterShareGroupOffsetsRequestTopic(topic_name=TOPIC, partitions=[part])
    await teller.ask(m.AlterShareGroupOffsetsRequest(group_id=teller.name, topics=[topic]))
    m = wire.share_group_heartbeat
    await teller.ask(
        m.ShareGroupHeartbeatRequest(rack_id="rack", subscribed_topic_names=[TOPIC], **member)
    )
    m = wire.share_fetch
    for epoch in (0, 1):
        acks = [m.AcknowledgementBatch(first_offset=0, last_offset=0, acknowledge_types=[1])]
        part = m.FetchPartition(partition_index=0, acknowledgement_batches=acks[:epoch])
        topics = [m.FetchTopic(topic_id=_topic_id(teller), partitions=[part])]
        sizes = {"max_wait": 200, "max_bytes": 10_000, "max_records": 10, "batch_size": 10}
        request = m.ShareFetchRequest(share_session_epoch=epoch, topics=topics, **member, **sizes)
        await teller.ask(request, LeaderDestination(TOPIC, 0))


async def streaming(teller):
    m = streams.M
    topology = streams.topology(TOPIC, changelog="changelog", sink="sink")
    topology.subtopologies[0].copartition_groups = [m.CopartitionGroup(source_topics=[0])]
    fields = {"instance_id": "instance", "rack_id": "rack", "topology": topology}
    fields["user_endpoint"] = m.Endpoint(host="host", port=1)
    fields["client_tags"] = [m.KeyValue(key="key", value="value")]
    joined = await teller.ask(streams.heartbeat_request(teller.name, "m", 0, **fields))
    await teller.ask(streams.heartbeat_request(teller.name, "m", joined.member_epoch))


async def transaction(teller):
    m = wire.init_producer_id
    request = m.InitProducerIdRequest(transactional_id=teller.name, transaction_timeout=60_000)
    started = await teller.ask(request)
    who = {"producer_id": started.producer_id, "producer_epoch": started.producer_epoch}
    who["transactional_id"] = teller.name
    if teller.field != ("", "transactional_id"):
        m = wire.add_partitions_to_txn
        fields = who | {"topics": [m.AddPartitionsToTxnTopic(name=TOPIC, partitions=[0])]}
        await teller.ask(
            m.AddPartitionsToTxnRequest(**{f"v3_and_below_{k}": v for k, v in fields.items()})
        )
    await teller.ask(wire.add_offsets_to_txn.AddOffsetsToTxnRequest(group_id=teller.name, **who))
    m = wire.txn_offset_commit
    part = m.TxnOffsetCommitRequestPartition(committed_offset=1, committed_metadata="noted")
    topic_id = _topic_id(teller)
    topics = [m.TxnOffsetCommitRequestTopic(name=TOPIC, topic_id=topic_id, partitions=[part])]
    await teller.ask(m.TxnOffsetCommitRequest(group_id=teller.name, topics=topics, **who))
    await teller.ask(wire.end_txn.EndTxnRequest(committed=True, **who))


# --- the metadata


async def users(teller):
    m = wire.alter_user_scram_credentials
    keys = {"iterations": 4096, "salt": b"salt", "salted_password": bytes(32)}
    user = m.ScramCredentialUpsertion(name=teller.name, mechanism=1, **keys)
    await teller.ask(m.AlterUserScramCredentialsRequest(upsertions=[user]))


async def rules(teller):
    m, numbers = (
        wire.create_acls,
        {"resource_pattern_type": 3, "operation": 3, "permission_type": 3},
    )
    texts = {"resource_name": teller.name, "principal": "User:a", "host": "10.0.0.1"}
    await teller.ask(
        m.CreateAclsRequest(creations=[m.AclCreation(resource_type=2, **numbers, **texts)])
    )


async def quotas(teller):
    m = wire.alter_client_quotas
    entity = [m.EntityData(entity_type="user", entity_name=teller.name)]
    entry = m.RequestEntryData(entity=entity, ops=[m.OpData(key="request_percentage", value=1e3)])
    await teller.ask(m.AlterClientQuotasRequest(entries=[entry]))


async def settings(teller):
    m = classes_of(ApiKey.INCREMENTAL_ALTER_CONFIGS)
    for kind, name, key, value in (
        (32, teller.name, "errors.deadletterqueue.topic.name", "dlq.t"),
        (2, TOPIC, "leader.replication.throttled.replicas", "0:1"),
    ):
        configs = [m.AlterableConfig(name=key, value=value)]
        resource = m.AlterConfigsResource(resource_type=kind, resource_name=name, configs=configs)
        with suppress(Refused):
            await teller.ask(m.IncrementalAlterConfigsRequest(resources=[resource]))


async def topics(teller):
    m = wire.create_topics
    topic = m.CreatableTopic(name=teller.name, num_partitions=-1, replication_factor=-1)
    topic.assignments = [m.CreatableReplicaAssignment(partition_index=0, broker_ids=[1])]
    topic.configs = [m.CreatableTopicConfig(name="retention.ms", value="1000")]
    await teller.ask(m.CreateTopicsRequest(topics=[topic], timeout=1000))
    m = wire.create_partitions
    more = m.CreatePartitionsTopic(name=teller.name, count=2)
    more.assignments = [m.CreatePartitionsAssignment(broker_ids=[2])]
    await teller.ask(m.CreatePartitionsRequest(topics=[more], timeout=1000))
    m = wire.alter_partition_reassignments
    moved = [m.ReassignablePartition(partition_index=0, replicas=[2])]
    topics = [m.ReassignableTopic(name=teller.name, partitions=moved)]
    await teller.ask(m.AlterPartitionReassignmentsRequest(topics=topics, timeout=1000))
    m = wire.delete_topics
    names = {"topics": [m.DeleteTopicState(name=teller.name)], "topic_names": [teller.name]}
    await teller.ask(m.DeleteTopicsRequest(timeout=1000, **names))


async def voters(teller):
    m, known = wire.add_raft_voter, teller.cluster.brokers[2].replica
    listener = m.Listener(name="PEER", host="host", port=9093)
    who = {"cluster_id": None, "voter_id": known.node, "voter_directory_id": known.directory}
    with suppress(Refused):
        await teller.ask(m.AddRaftVoterRequest(timeout=1000, listeners=[listener], **who))
    await teller.ask(wire.remove_raft_voter.RemoveRaftVoterRequest(**who))


STORIES = [offsets, classic, static, consumer, converted, share, streaming, transaction]
STORIES += [users, rules, quotas, settings, topics, voters]


# --- reading it all


async def everything(cluster, *, lowest=False):
    """What the stories have left, through every API that shows it: the responses by the id of
    their group or transaction, and those about the metadata under ""."""
    client, found = cluster.client(), {}

    async def ask(request, to=ANY):
        version = BY_KEY[request.API_KEY].advertised[1:][not lowest]
        response = await client.request(to, request, version=version, accept=NO_SUCH_GROUP)
        found.setdefault(getattr(to, "key", ""), []).append(response)
        return response

    listed, ids = [], []
    for node in cluster.brokers:
        listed += (await ask(wire.list_groups.ListGroupsRequest(), address_of(node))).groups
        request = wire.list_transactions.ListTransactionsRequest()
        ids += (await ask(request, address_of(node))).transaction_states
    found.clear()  # Coordinators move.
    for name in sorted(each.group_id for each in listed):
        for request in _about_group(name):
            await ask(request, CoordinatorDestination(name))
    for name in sorted(each.transactional_id for each in ids):
        request = wire.describe_transactions.DescribeTransactionsRequest(transactional_ids=[name])
        await ask(request, CoordinatorDestination(name, KeyType.TRANSACTION))
    await ask(wire.describe_user_scram_credentials.DescribeUserScramCredentialsRequest(users=None))
    await ask(wire.describe_client_quotas.DescribeClientQuotasRequest())
    any_acl = dict.fromkeys(("resource_type_filter", "pattern_type_filter", "operation"), 1)
    any_acl |= dict.fromkeys(("resource_name_filter", "principal_filter", "host_filter"))
    await ask(wire.describe_acls.DescribeAclsRequest(permission_type=1, **any_acl))
    m = wire.describe_configs
    for kind, name in sorted(cluster.running()[0].broker.metadata.image.configs):
        wanted = {"resource_type": kind, "resource_name": name, "configuration_keys": None}
        await ask(m.DescribeConfigsRequest(resources=[m.DescribeConfigsResource(**wanted)]))
    client.close()
    return found


def _about_group(name):
    m = wire.offset_fetch
    group = m.OffsetFetchRequestGroup(group_id=name, member_id=None, member_epoch=-1, topics=None)
    topics = [m.OffsetFetchRequestTopic(name=TOPIC, partition_indexes=[0])]
    yield m.OffsetFetchRequest(group_id=name, topics=topics, groups=[group])
    yield wire.describe_groups.DescribeGroupsRequest(groups=[name])
    yield wire.consumer_group_describe.ConsumerGroupDescribeRequest(group_ids=[name])
    yield wire.share_group_describe.ShareGroupDescribeRequest(group_ids=[name])
    yield wire.streams_group_describe.StreamsGroupDescribeRequest(group_ids=[name])
    m = wire.describe_share_group_offsets
    group = m.DescribeShareGroupOffsetsRequestGroup(group_id=name, topics=None)
    yield m.DescribeShareGroupOffsetsRequest(groups=[group])
