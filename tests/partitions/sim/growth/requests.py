"""The widest request that ordinary clients send of each API, and what fills a cluster."""

from copy import copy
from itertools import chain, cycle

from partitions.broker.api import BY_KEY
from partitions.broker.coordinators.groups.classic.consumer_metadata import encode_assignment
from partitions.clients.kafka import CoordinatorDestination, topics
from partitions.protocol import wire
from partitions.protocol.records import Record, build_batch
from partitions.protocol.wire import ApiKey
from raftlog.time_slices import slices
from tests.kits.broker.bodies import classes_of
from tests.kits.broker.streams_groups import heartbeat_request, topology
from tests.partitions.broker.api import ordinary
from tests.partitions.sim.growth.cluster import KINDS, PARTITIONS, SECOND_US, SESSION_MS

TOPIC_FIELDS = ("name", "topic", "topic_name")
LIST_FIELDS = ("partitions", "partition_data", "partition_indexes")
PARTITION_FIELDS = ("index", "partition", "partition_index")
WITH_OFFSETS = ("simple", "classic", "consumer", "streams")


def changed(message, **fields):
    message = copy(message)
    for name, value in fields.items():
        setattr(message, name, value)
    return message


def usual(key, **fields):
    return changed(ordinary.request(key, BY_KEY[key].last, bytes(16)), **fields)


def _with_any(message, names, value):
    return changed(message, **{name: value for name in names if hasattr(message, name)})


def over(cluster, request, partitions, field="topics", **fields):
    """Repeat a request's first topic and first partition for all `partitions`."""
    widened = []
    for name, numbers in partitions.items():
        topic = _with_any(getattr(request, field)[0], TOPIC_FIELDS, name)
        topic = _with_any(topic, ["topic_id"], cluster.topic_id(name))
        for listed in set(LIST_FIELDS) & set(topic.__slots__):
            first = getattr(topic, listed)[0]
            parts = [
                n if type(first) is int else _with_any(first, PARTITION_FIELDS, n) for n in numbers
            ]
            setattr(topic, listed, parts)
        widened.append(topic)
    return changed(request, **{field: widened}, **fields)


def repeated(request, field, name, values, **fields):
    """Repeat the first item of a request's list, with each of `values` in its field `name`."""
    first = getattr(request, field)[0]
    return changed(
        request, **{field: [changed(first, **{name: each}, **fields) for each in values]}
    )


def join(kind, group, member, names):
    if kind == "streams":
        return heartbeat_request(group, member, 0, topology=topology(*names))
    fields = {
        "group_id": group,
        "member_id": member,
        "member_epoch": 0,
        "subscribed_topic_names": names,
    }
    if kind == "share":
        return usual(ApiKey.SHARE_GROUP_HEARTBEAT, **fields)
    if kind == "consumer":
        return usual(
            ApiKey.CONSUMER_GROUP_HEARTBEAT,
            **fields,
            rebalance_timeout=SESSION_MS,
            topic_partitions=[],
        )
    subscription = wire.consumer_protocol_subscription.ConsumerProtocolSubscription(topics=names)
    request = usual(
        ApiKey.JOIN_GROUP,
        group_id=group,
        member_id="",
        group_instance_id=member,
        session_timeout=SESSION_MS,
    )
    return repeated(
        request, "protocols", "metadata", [bytes(2) + wire.encode_data(subscription, 0)]
    )


def sync(group, joined, assignment):
    shares = [
        wire.sync_group.SyncGroupRequestAssignment(
            member_id=each.member_id, assignment=encode_assignment(assignment)
        )
        for each in joined.members
    ]
    return usual(
        ApiKey.SYNC_GROUP,
        group_id=group,
        member_id=joined.member_id,
        generation_id=joined.generation_id,
        assignments=shares,
    )


def commit(cluster, group, names=None):
    request = usual(ApiKey.OFFSET_COMMIT, member_id="", generation_id_or_member_epoch=-1)
    return over(cluster, request, cluster.partitions(names), group_id=group)


def start_offsets(cluster, group, names=None):
    request = usual(ApiKey.ALTER_SHARE_GROUP_OFFSETS, group_id=group)
    request.topics[0].partitions[0].start_offset = 0
    return over(cluster, request, cluster.partitions(names))


def init_producer(name):
    return usual(ApiKey.INIT_PRODUCER_ID, transactional_id=name, transaction_timeout=SESSION_MS)


async def fill(cluster):
    """Give a cluster its topics, groups, offsets and transactional ids. Of the last three, only the
    measured broker gets its part, which saves time. ACLs and users come with their APIs."""
    admin = cluster.admin
    errors = await topics.create_all(
        admin, ["t", *cluster.topics], PARTITIONS, 3, {}, idempotent=True
    )
    assert not any(errors.values())
    await admin.request(CoordinatorDestination("first"), start_offsets(cluster, "first", ["t"]))
    await cluster.transactional_producer("first").start()
    await cluster.sleep(2 * SECOND_US)

    async def send_all(requests):
        responses = []
        for some in slices(requests, len(cluster.clients)):
            responses += await cluster.send(some)
        assert not any(ordinary.error_codes(responses))
        return responses

    pairs = cycle(slices(cluster.topics, 2))
    for kind in KINDS:
        groups = dict(zip(cluster.local_groups(kind), pairs, strict=False))
        offsets = start_offsets if kind == "share" else commit
        await send_all([offsets(cluster, group, names) for group, names in groups.items()])
        if kind != "simple":
            joined = await send_all(
                [join(kind, group, "m", names) for group, names in groups.items()]
            )
        if kind == "classic":
            await send_all(
                [
                    sync(group, each, cluster.partitions(groups[group]))
                    for group, each in zip(groups, joined, strict=True)
                ]
            )
    await send_all(map(init_producer, cluster.local(cluster.transactional_ids, "transactions")))


def _joins(kind):
    def make(cluster, request):
        group = cluster.local_name(f"large-{kind}")
        cluster.groups[kind].append(group)
        return [join(kind, group, member, cluster.topics) for member in cluster.members]

    return make


def _consumers_join(cluster, request):
    pattern = {"subscribed_topic_names": None, "subscribed_topic_regex": "topic-.*"}
    return [changed(each, **pattern) for each in _joins("consumer")(cluster, request)]


def _classic_members_join(cluster, request):
    """They read few topics, because the group has to fit into one record."""
    group = cluster.local_name("large-classic")
    cluster.groups["classic"].append(group)
    return [join("classic", group, member, cluster.topics[:4]) for member in cluster.members]


def _syncs(cluster, request):
    group = cluster.local_name("large-classic")
    return [sync(group, each, {"t": [0]}) for each in cluster.responses[ApiKey.JOIN_GROUP]]


def _classic_members(cluster, request):
    request = changed(request, group_id=cluster.local_name("large-classic"))
    joined = cluster.responses[ApiKey.JOIN_GROUP]
    if request.API_KEY == ApiKey.LEAVE_GROUP:
        return repeated(request, "members", "member_id", [each.member_id for each in joined])
    return [
        changed(request, member_id=each.member_id, generation_id=each.generation_id)
        for each in joined
    ]


def _in_transaction(cluster, request):
    (producer,) = cluster.responses[ApiKey.INIT_PRODUCER_ID]
    fields = {
        "transactional_id": cluster.local_name("wide", "transactions"),
        "producer_id": producer.producer_id,
        "producer_epoch": producer.producer_epoch,
    }
    if request.API_KEY == ApiKey.ADD_PARTITIONS_TO_TXN:
        fields = {f"v3_and_below_{name}": value for name, value in fields.items()}
        return over(cluster, request, cluster.partitions(), "v3_and_below_topics", **fields)
    request = _with_any(changed(request, **fields), ["group_id"], cluster.local_name("wide"))
    return _all(cluster, request) if hasattr(request, "topics") else request


def _share_fetch(cluster, request):
    request.topics[0].partitions[0].acknowledgement_batches = []
    return over(
        cluster,
        request,
        cluster.led(),
        group_id=cluster.local_name("wide-share"),
        share_session_epoch=0,
        max_records=500,
        max_wait=5000,
    )


def _share_acknowledge(cluster, request):
    """It closes the session, which releases the records of all its partitions."""
    return changed(
        request, group_id=cluster.local_name("wide-share"), share_session_epoch=-1, topics=[]
    )


def _produce(cluster, request):
    batch = build_batch([Record(value=b"v")], base_timestamp=cluster.reactor.wall_ms())
    request.topic_data[0].partition_data[0].records = bytes(batch)
    return over(cluster, request, cluster.led(), "topic_data")


def _all(cluster, request):
    return over(cluster, request, cluster.partitions())


def _led(cluster, request):
    return over(cluster, request, cluster.led())


def _as_it_is(cluster, request):
    """The ordinary request is for everything."""
    return request


def _everything(field):
    return lambda cluster, request: changed(request, **{field: None})


def _groups(field, *kinds):
    return lambda cluster, request: changed(request, **{field: cluster.local_groups(*kinds)})


def _of_group(prefix):
    return lambda cluster, request: _all(
        cluster, changed(request, group_id=cluster.local_name(prefix))
    )


def _settings(cluster, request):
    m = classes_of(request.API_KEY)
    setting = m.AlterableConfig(name="retention.bytes", value=str(10**9 + request.API_KEY))
    return repeated(request, "resources", "resource_name", cluster.topics, configs=[setting])


def _quotas(cluster, request):
    users = [[changed(request.entries[0].entity[0], entity_name=each)] for each in cluster.users]
    return repeated(request, "entries", "entity", users)


def _reassignments(cluster, request):
    request.topics[0].partitions[0].replicas = [1, 2, 3]
    return _all(cluster, request)


WIDEST = {
    ApiKey.CREATE_ACLS: lambda c, r: repeated(r, "creations", "resource_name", c.users),
    ApiKey.ALTER_CLIENT_QUOTAS: _quotas,
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: lambda c, r: repeated(r, "upsertions", "name", c.users),
    ApiKey.IMPORT_SCRAM_CREDENTIALS: lambda c, r: repeated(
        r, "credentials", "user", c.users, iterations=4096
    ),
    ApiKey.DESCRIBE_ACLS: _as_it_is,
    ApiKey.DESCRIBE_CLIENT_QUOTAS: lambda c, r: changed(r, components=[]),
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: _as_it_is,
    ApiKey.EXPORT_SCRAM_CREDENTIALS: _as_it_is,
    ApiKey.METADATA: _everything("topics"),
    ApiKey.DESCRIBE_TOPIC_PARTITIONS: lambda c, r: changed(
        r, topics=[], response_partition_limit=2000
    ),
    ApiKey.FIND_COORDINATOR: lambda c, r: changed(
        r, coordinator_keys=list(chain(*c.groups.values()))
    ),
    ApiKey.PRODUCE: _produce,
    ApiKey.FETCH: _led,
    ApiKey.LIST_OFFSETS: _led,
    ApiKey.OFFSET_FOR_LEADER_EPOCH: _led,
    ApiKey.DESCRIBE_PRODUCERS: _led,
    ApiKey.OFFSET_COMMIT: lambda c, r: commit(c, c.local_name("wide")),
    ApiKey.JOIN_GROUP: _classic_members_join,
    ApiKey.SYNC_GROUP: _syncs,
    ApiKey.HEARTBEAT: _classic_members,
    ApiKey.CONSUMER_GROUP_HEARTBEAT: _consumers_join,
    ApiKey.SHARE_GROUP_HEARTBEAT: _joins("share"),
    ApiKey.STREAMS_GROUP_HEARTBEAT: _joins("streams"),
    ApiKey.LIST_GROUPS: _as_it_is,
    ApiKey.DESCRIBE_GROUPS: _groups("groups", "simple", "classic"),
    ApiKey.CONSUMER_GROUP_DESCRIBE: _groups("group_ids", "consumer"),
    ApiKey.SHARE_GROUP_DESCRIBE: _groups("group_ids", "share"),
    ApiKey.STREAMS_GROUP_DESCRIBE: _groups("group_ids", "streams"),
    ApiKey.DESCRIBE_GROUP_ACTIVITY: lambda c, r: changed(
        r, group_id=c.local_name("large-consumer"), include_members=True
    ),
    ApiKey.DESCRIBE_GROUP_STARTS: lambda c, r: changed(r, group_ids=c.local_groups("simple")),
    ApiKey.OFFSET_FETCH: lambda c, r: repeated(
        r, "groups", "group_id", c.local_groups(*WITH_OFFSETS)
    ),
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: lambda c, r: repeated(
        r, "groups", "group_id", c.local_groups("share")
    ),
    ApiKey.ALTER_SHARE_GROUP_OFFSETS: lambda c, r: start_offsets(c, c.local_name("wide-share")),
    ApiKey.SHARE_FETCH: _share_fetch,
    ApiKey.SHARE_ACKNOWLEDGE: _share_acknowledge,
    ApiKey.INIT_PRODUCER_ID: lambda c, r: init_producer(c.local_name("wide", "transactions")),
    ApiKey.ADD_PARTITIONS_TO_TXN: _in_transaction,
    ApiKey.ADD_OFFSETS_TO_TXN: _in_transaction,
    ApiKey.TXN_OFFSET_COMMIT: _in_transaction,
    ApiKey.LIST_TRANSACTIONS: _as_it_is,
    ApiKey.DESCRIBE_TRANSACTIONS: lambda c, r: changed(
        r, transactional_ids=c.local(c.transactional_ids, "transactions")
    ),
    ApiKey.END_TXN: _in_transaction,
    ApiKey.DESCRIBE_CONFIGS: lambda c, r: repeated(r, "resources", "resource_name", c.topics),
    ApiKey.ALTER_CONFIGS: _settings,
    ApiKey.INCREMENTAL_ALTER_CONFIGS: _settings,
    ApiKey.LIST_CONFIG_RESOURCES: _as_it_is,
    ApiKey.DESCRIBE_LOG_DIRS: _everything("topics"),
    ApiKey.DESCRIBE_TIERS: lambda c, r: changed(r, topics=c.topics),
    ApiKey.DESCRIBE_HEALTH: _as_it_is,
    ApiKey.LIST_CLIENTS: _as_it_is,
    ApiKey.ELECT_LEADERS: _everything("topic_partitions"),
    ApiKey.DELETE_RECORDS: _led,
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: _reassignments,
    ApiKey.LIST_PARTITION_REASSIGNMENTS: _as_it_is,
    ApiKey.CREATE_PARTITIONS: lambda c, r: repeated(
        r, "topics", "name", c.topics, count=PARTITIONS + 1
    ),
    ApiKey.CREATE_TOPICS: lambda c, r: repeated(
        r, "topics", "name", [f"new-{each}" for each in c.topics], replication_factor=3
    ),
    ApiKey.LEAVE_GROUP: _classic_members,
}
"""In the order in which they are sent. Each takes the cluster and the API's ordinary request, and
returns a request, or several that arrive together."""
DELETIONS = {
    ApiKey.OFFSET_DELETE: _of_group("wide"),
    ApiKey.DELETE_SHARE_GROUP_OFFSETS: _of_group("wide-share"),
    ApiKey.DELETE_GROUPS: lambda c, r: changed(r, groups_names=c.local_groups("simple")[::2]),
    ApiKey.DELETE_ACLS: _as_it_is,
    ApiKey.DELETE_TOPICS: lambda c, r: repeated(r, "topics", "name", c.topics),
}
"""Like WIDEST, but sent last."""
NARROW = {
    "about one connection, broker or quorum": """API_VERSIONS SASL_HANDSHAKE SASL_AUTHENTICATE
        DESCRIBE_CLUSTER DESCRIBE_QUORUM ADD_RAFT_VOTER REMOVE_RAFT_VOTER UPDATE_FEATURES
        UNREGISTER_BROKER UNREGISTER_CONTROLLER END_DRAIN_WAIT ALTER_WISHES LIST_WISHES""",
    "about one topic or partition": """DESCRIBE_COMMITTED_SEQUENCE DESCRIBE_SHARE_PARTITION
        WRITE_TXN_MARKERS COMPACT_TOPIC DESCRIBE_COMPACTION DESCRIBE_COORDINATORS""",
    "about a limited number of names": """ALTER_QUEUE DESCRIBE_QUEUES DESCRIBE_RETENTION
        DESCRIBE_RECORD_AGES""",
    "refused, or without effect": """ALTER_REPLICA_LOG_DIRS CREATE_DELEGATION_TOKEN
        RENEW_DELEGATION_TOKEN EXPIRE_DELEGATION_TOKEN DESCRIBE_DELEGATION_TOKEN
        INITIALIZE_SHARE_GROUP_STATE READ_SHARE_GROUP_STATE WRITE_SHARE_GROUP_STATE
        DELETE_SHARE_GROUP_STATE READ_SHARE_GROUP_STATE_SUMMARY
        STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE""",
    "for copies, or for what only the cluster of `features` has": """DESCRIBE_DELAYS
        CANCEL_DELAYED LIST_REFUSED RETRY_REFUSED DROP_REFUSED DESCRIBE_ROOM_STATE IMPORT_ROOM_STATE
        LIST_STORED_FOLDERS DESCRIBE_STORED_TOPIC RESUME_TIERING TAKE_OVER_OBJECT_STORE
        IMPORT_BATCHES IMPORT_GROUP_STARTS""",
}
"""The APIs that get only their ordinary request, which may be refused, by the reason."""
NARROW_KEYS = [ApiKey[name] for names in NARROW.values() for name in names.split()]
