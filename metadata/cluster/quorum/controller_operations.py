"""Defines the controller's operations as brokers exchange them: names, arguments and responses.

Operations that serve clients' requests have `items`, and return `[index, outcomes]`. An image that
has applied the metadata log's entry `index` contains all the changes. Each item's outcome is
`[error or null, message or null, values]`.
"""

from typing import Final

from metadata import rpc
from metadata.cluster.acls import Acl, AclFilter
from metadata.cluster.codec import FEATURE, OWNER_TOKEN_FIELDS, QUEUE_TOPICS_MAX, STOPPING_MAX
from metadata.cluster.decisions import ConfigOperation
from metadata.cluster.listed_users import USERS_MAX, ListedUser, UserList
from metadata.cluster.records import (
    AdvertisedListener,
    ConfigResourceType,
    OperationKind,
    OwnerTokenSet,
    QuotaEntity,
    ScramCredential,
)
from metadata.rpc import TEXT
from raftlog.cbor_schema import (
    BOOL,
    Bytes,
    CborSchema,
    CborTable,
    Int,
    Items,
    Map,
    Maybe,
    OneOf,
    Struct,
    tuple_of,
)

ITEMS_MAX: Final = 10_000
_INT: Final = Int()
_ID: Final = Bytes(16)
_IDS: Final = Items(_ID, QUEUE_TOPICS_MAX)
_NAMES: Final = Items(TEXT, QUEUE_TOPICS_MAX)
_SECRET: Final = Bytes(256, low=1)
_ASSIGNMENTS: Final = Items(Items(_INT, high=rpc.ITEMS_MAX), high=rpc.ITEMS_MAX)
"""Each partition's nodes, the preferred leader first. The limits are generous, so that an oversized
assignment fails only its own topic, and not the whole request."""

REGISTER_FEATURES: Final = "register_broker_with_features"
"""Returns the broker's epoch."""
HEARTBEAT: Final = "broker_heartbeat"
"""Renews a broker's session, and returns whether the broker is unfenced."""
ALLOT_PRODUCER_IDS: Final = "allot_producer_ids"
"""Returns `[first id, count]`, a block of ids for the broker to hand out."""
CREATE_TOPICS: Final = "create_topics"
"""A created topic's values are `topic_id`, `partitions` and `replication_factor`."""
DELETE_TOPICS: Final = "delete_topics"
CREATE_PARTITIONS: Final = "create_partitions"
"""A grown topic's only value is `topic_id`."""
ALTER_CONFIGS: Final = "alter_configs"
ALTER_CREDENTIALS: Final = "alter_scram_credentials"
FOLLOW_USER_LIST: Final = "follow_user_list"
"""Reports the users in a container's variables. Returns `[index, warnings]`."""
ALTER_QUOTAS: Final = "alter_client_quotas"
CREATE_ACLS: Final = "create_acls"
DELETE_ACLS: Final = "delete_acls"
"""Each item is a filter. Its value `removed` lists the deleted ACLs."""
REASSIGN: Final = "reassign_partitions"
REMOVE_BROKER: Final = "remove_broker"
ADD_VOTER: Final = "add_voter"
"""Answered once the metadata quorum has committed its new configuration, as is REMOVE_VOTER."""
REMOVE_VOTER: Final = "remove_voter"
UPDATE_FEATURES: Final = "update_features"
RESERVE_STOP: Final = "reserve_stop"
"""Requests the cluster-wide lock that lets only one container's brokers shut down at a time.
Returns whether the requesting brokers now hold it."""
BOOTSTRAP_STORE: Final = "found_store"
"""Has the controller name the key-value store's initial voters. Returns null."""
FORGET_REMOTE_TOPIC: Final = "forget_remote_topic"
"""Reports that a deleted topic's objects are gone from the object store. Returns null."""
SET_OWNER_TOKEN: Final = "set_owner_token"
"""Replaces the random token that proves that this cluster, and not a copy of it, owns its folder in
the object store. A compare-and-swap against `seen`, which returns whether it succeeded."""
ALTER_WISHES: Final = "alter_wishes"
"""Starts pending operations, such as decommissioning a broker. An item whose `kind` is null cancels
those of its broker or partition."""
RECREATE_LOST: Final = "recreate_lost_partitions"
LIST_WISHES: Final = "list_wishes"
"""Returns the pending operations, encoded by `metadata.cluster.reconciling.listing.encode_rows`."""
ALTER_QUEUE: Final = "alter_queue"
REPORT_QUEUE_TOPICS: Final = "report_queue_topics"
END_QUEUE_TOPICS: Final = "end_queue_topics"
"""These three change the topics of queues: see `metadata.cluster.decisions.queues`."""
SETTLE: Final = "settle_partition"
"""A leader's report that it has completed its partition's reassignment. Returns null."""


def _items(
    validate_only: bool = True, defaults: dict[str, object] | None = None, **fields: CborSchema
) -> CborTable:
    items = Items(CborTable(fields, defaults or {}), ITEMS_MAX)
    return CborTable({"items": items, "validate_only": BOOL} if validate_only else {"items": items})


_LISTENER: Final = Struct(
    AdvertisedListener,
    (("name", TEXT), ("host", TEXT), ("port", _INT), ("security_protocol", TEXT)),
)
_CREDENTIAL: Final = Struct(
    ScramCredential,
    (("salt", _SECRET), ("iterations", _INT), ("stored_key", _SECRET), ("server_key", _SECRET)),
)
_LISTED_USER: Final = Struct(
    ListedUser, (("name", TEXT), ("digest", TEXT), ("credentials", Items(_CREDENTIAL, 2, low=2)))
)
USER_LIST: Final = Struct(
    UserList, (("users", Items(_LISTED_USER, USERS_MAX)), ("unknown", Map(TEXT)))
)
_ENTITY: Final = Struct(QuotaEntity, tuple([(f, Maybe(TEXT)) for f in QuotaEntity._fields]))
_NUMBERS: Final = ("resource_type", "pattern_type", "operation", "permission")
_ACL: Final = Struct(Acl, tuple([(f, _INT if f in _NUMBERS else TEXT) for f in Acl._fields]))
_ACL_FILTER: Final = Struct(
    AclFilter, tuple([(f, _INT if f in _NUMBERS else Maybe(TEXT)) for f in AclFilter._fields])
)
_BROKER: Final[dict[str, CborSchema]] = {
    "node": _INT,
    "directory": _ID,
    "incarnation": _ID,
    "listeners": Items(_LISTENER, high=1_000),
    "peer_host": TEXT,
    "peer_port": _INT,
    "rack": Maybe(TEXT),
}
ARGUMENTS: Final[dict[str, CborSchema]] = {
    REGISTER_FEATURES: tuple_of(**_BROKER, features=Items(FEATURE, high=64)),
    HEARTBEAT: tuple_of(node=_INT, epoch=_INT, caught_up=BOOL),
    ALLOT_PRODUCER_IDS: tuple_of(node=_INT, epoch=_INT),
    CREATE_TOPICS: _items(
        name=TEXT,
        partitions=_INT,
        replication_factor=_INT,
        assignments=_ASSIGNMENTS,
        configs=Map(TEXT),
    ),
    DELETE_TOPICS: _items(validate_only=False, topic_id=_ID),
    CREATE_PARTITIONS: _items(name=TEXT, count=_INT, assignments=Maybe(_ASSIGNMENTS)),
    REASSIGN: _items(
        validate_only=False,
        name=TEXT,
        partition=_INT,
        nodes=Maybe(Items(_INT, high=rpc.ITEMS_MAX)),
    ),
    REMOVE_BROKER: _items(validate_only=False, node=_INT),
    ADD_VOTER: _items(validate_only=False, node=_INT, directory=_ID),
    REMOVE_VOTER: _items(validate_only=False, node=_INT, directory=_ID),
    ALTER_WISHES: _items(
        validate_only=False,
        kind=Maybe(OneOf(OperationKind)),
        node=_INT,
        successor=_INT,
        topic=TEXT,
        partition=_INT,
    ),
    RECREATE_LOST: _items(validate_only=False, node=_INT),
    LIST_WISHES: _items(),
    ALTER_QUEUE: _items(validate_only=False, group=TEXT, added=_NAMES, removed=_NAMES),
    REPORT_QUEUE_TOPICS: _items(validate_only=False, group=TEXT, ids=_IDS, epoch=_INT),
    END_QUEUE_TOPICS: _items(validate_only=False, group=TEXT, ids=Maybe(_IDS)),
    RESERVE_STOP: tuple_of(nodes=Items(_INT, STOPPING_MAX), seen=_INT),
    BOOTSTRAP_STORE: tuple_of(),
    FORGET_REMOTE_TOPIC: tuple_of(topic_id=_ID),
    SET_OWNER_TOKEN: tuple_of(seen=Maybe(_ID), record=Struct(OwnerTokenSet, OWNER_TOKEN_FIELDS)),
    UPDATE_FEATURES: _items(level=_INT),
    SETTLE: tuple_of(topic_id=_ID, partition=_INT, assignment_epoch=_INT, term=_INT),
    CREATE_ACLS: _items(validate_only=False, acl=_ACL),
    DELETE_ACLS: _items(validate_only=False, filter=_ACL_FILTER),
    ALTER_QUOTAS: _items(
        entity=_ENTITY, changes=Items(tuple_of(key=TEXT, value=Maybe(TEXT)), ITEMS_MAX)
    ),
    ALTER_CREDENTIALS: _items(
        validate_only=False,
        user=TEXT,
        changes=Items(tuple_of(mechanism=_INT, credential=Maybe(_CREDENTIAL)), ITEMS_MAX),
    ),
    FOLLOW_USER_LIST: tuple_of(node=_INT, users=USER_LIST),
    ALTER_CONFIGS: _items(
        type=OneOf(ConfigResourceType),
        name=TEXT,
        changes=Items(
            tuple_of(operation=OneOf(ConfigOperation), name=TEXT, value=Maybe(TEXT)), ITEMS_MAX
        ),
        replace=BOOL,
        client=TEXT,
        defaults={"client": ""},
    ),
}
"""Only the types of the arguments. `metadata.cluster.decisions` validates their values, and raises
Kafka's errors."""

BLOCK: Final = tuple_of(first=Int(0), count=Int(1))
EPOCH: Final = Int(0)
WARNINGS: Final = tuple_of(position=Int(0), warnings=Items(TEXT, 16))
OUTCOMES: Final = tuple_of(
    position=Int(0),
    outcomes=Items(tuple_of(error=Maybe(TEXT), message=Maybe(TEXT), values=Map()), ITEMS_MAX),
)
