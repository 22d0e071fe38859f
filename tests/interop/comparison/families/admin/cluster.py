"""What clients ask about the cluster as a whole."""

from random import Random

from partitions.clients.kafka.cluster import QUORUM_TOPIC
from partitions.protocol.wire import ApiKey
from partitions.protocol.wire.permissions import DELEGATION_TOKENS
from tests.interop.comparison.client import Client
from tests.interop.comparison.families.choices import TIMEOUT_MS, coin, mostly, some
from tests.interop.comparison.run import Family

SHARE = 2
SHARE_KEY = "g:AAECAwQFBgcICQoLDA0ODw:0"


def versions(random: Random, client: Client) -> None:
    cluster = client.ask(ApiKey.DESCRIBE_CLUSTER).cluster_id
    for _ in range(4):
        client.call(
            ApiKey.API_VERSIONS,
            client_software_name=mostly(random, "a-client", "", "a b", "-a", "a.", "ü", "a_b"),
            client_software_version=mostly(random, "1.0", "", "1.0+2", "1" * 100),
            cluster_id=random.choice([None, cluster, "another"]),
            node_id=random.choice([-1, 1, 2]),
        )
        client.close()


def coordinators(random: Random, client: Client) -> None:
    names = [client.name("a"), client.name("b"), "", "ü b", SHARE_KEY, "g:id:0"]
    for _ in range(6):
        keys = some(random, names, 0)
        kind = mostly(random, random.randrange(3), 3, -1)
        client.call(
            ApiKey.FIND_COORDINATOR,
            client.version(ApiKey.FIND_COORDINATOR, 6 if kind == SHARE else 0),
            key=random.choice(names),
            key_type=kind,
            coordinator_keys=keys,
        )
    client.call(ApiKey.FIND_COORDINATOR, 4, when="a duplicate", coordinator_keys=names[:1] * 2)
    version = client.version(ApiKey.FIND_COORDINATOR, 1, 3)
    client.call(
        ApiKey.FIND_COORDINATOR, version, when="a share group's key", key=SHARE_KEY, key_type=SHARE
    )


def brokers(random: Random, client: Client) -> None:
    for _ in range(3):
        client.call(
            ApiKey.DESCRIBE_CLUSTER,
            include_cluster_authorized_operations=coin(random),
            endpoint_type=mostly(random, 1, 0, 2, 3, share=0.4),
            include_fenced_brokers=coin(random),
        )
        log = {
            "topic_name": mostly(random, QUORUM_TOPIC, client.name("t")),
            "partitions": [{"partition_index": mostly(random, 0, 1)}],
        }
        is_there = log == {"topic_name": QUORUM_TOPIC, "partitions": [{"partition_index": 0}]}
        client.call(ApiKey.DESCRIBE_QUORUM, when="" if is_there else "another log", topics=[log])
    client.call(ApiKey.UNREGISTER_BROKER, broker_id=random.choice([-1, 77]))


def features(random: Random, client: Client) -> None:
    """Only updates that change nothing."""
    levels = {"metadata.version": 33, "transaction.version": 2, "group.version": 1}
    levels |= {"share.version": 2, "streams.version": 1, "no.such.feature": 1}
    for _ in range(4):
        updates = [
            {
                "feature": name,
                "max_version_level": mostly(random, levels[name], 99, -1),
                "upgrade_type": mostly(random, 1, 0),
            }
            for name in some(random, list(levels), 0, 2)
        ]
        client.call(
            ApiKey.UPDATE_FEATURES,
            timeout=TIMEOUT_MS,
            feature_updates=updates,
            validate_only=coin(random),
        )


def missing_features(random: Random, client: Client) -> None:
    """Features that are off in Kafka, too."""
    owner = random.choice([None, "", "alice"])
    client.call(
        ApiKey.CREATE_DELEGATION_TOKEN, owner_principal_type="User", owner_principal_name=owner
    )
    client.call(ApiKey.RENEW_DELEGATION_TOKEN, hmac=b"x")
    client.call(ApiKey.EXPIRE_DELEGATION_TOKEN, hmac=b"x")
    client.call(ApiKey.DESCRIBE_DELEGATION_TOKEN, owners=None)
    client.call(ApiKey.UNREGISTER_CONTROLLER, controller_id=77)
    client.call(
        ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE,
        group_id=client.name("g"),
        member_id="member",
        topology_description={},
    )
    topic = client.topic()
    (own,) = client.ask(ApiKey.DESCRIBE_LOG_DIRS, topics=[]).results
    for path in (own.log_dir, "/no/such/directory"):
        wanted = {"name": mostly(random, topic.name, client.name("none")), "partitions": [0, 5]}
        client.call(ApiKey.ALTER_REPLICA_LOG_DIRS, dirs=[{"path": path, "topics": [wanted]}])


FAMILY = Family(
    "cluster",
    [versions, coordinators, brokers, features, missing_features],
    [
        *(ApiKey.API_VERSIONS, ApiKey.FIND_COORDINATOR, ApiKey.DESCRIBE_CLUSTER),
        *(ApiKey.DESCRIBE_QUORUM, ApiKey.UPDATE_FEATURES, ApiKey.UNREGISTER_BROKER),
        *(ApiKey.ALTER_REPLICA_LOG_DIRS, ApiKey.UNREGISTER_CONTROLLER, *DELEGATION_TOKENS),
    ],
    seeds=100,
)
