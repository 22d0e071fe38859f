"""Settings of brokers: identity, listeners, limits, topic creation, liveness."""

from metadata.cluster.settings.addresses import (
    VoterAddress,
    parse_address,
    parse_advertised,
    parse_endpoints,
    parse_voters,
)
from metadata.cluster.settings.definition import (
    INT32,
    INT64,
    Alias,
    ConfigDef,
    ConfigType,
    Decimal,
    Lenient,
    OneOfWords,
    Parsed,
    Pattern,
    Values,
    Whole,
    boolean,
    int32,
    int64,
    password,
    string,
)
from metadata.cluster.settings.groups import GROUPS
from metadata.cluster.settings.security import QUOTAS
from metadata.cluster.settings.transactions import TRANSACTIONS
from metadata.cluster.settings.workers import WORKERS_MAX
from raftlog.addresses import client_url, normal

_PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")


def _map_of_protocols(text: str) -> tuple[str, ...]:
    """Parse `listener.security.protocol.map`. Whether a listener in use can have its protocol is
    checked later, in `consistency`."""
    pairs = []
    for pair in text.split(","):
        name, colon, protocol = pair.strip().partition(":")
        if not name or not colon:
            raise ValueError(f"{pair.strip()!r} is not NAME:PROTOCOL")
        if protocol.upper() not in _PROTOCOLS:
            raise ValueError(f"{protocol!r} is not one of {', '.join(_PROTOCOLS)}")
        pairs.append(f"{name.upper()}:{protocol.upper()}")
    return tuple(pairs)


def _initial_voters(text: str) -> tuple[VoterAddress, ...] | None:
    return parse_voters(text) if text else None


def _bootstrap(text: str) -> tuple[str, ...]:
    return tuple([normal(each.strip()) for each in text.split(",")]) if text else ()


def _queued_bytes(text: str) -> int:
    """Parse `queued.max.request.bytes`. A value below 1, such as Kafka's default, means no limit in
    Kafka, and the default limit here."""
    value = Whole(-INT64 - 1, INT64).parse(text)
    return value if value > 0 else _QUEUED_BYTES


def _idle_ms(text: str) -> int:
    return INT64 if text == "-1" else Whole(1, INT64).parse(text)


def _peer_address(text: str) -> str:
    parse_address(text)
    return text


def _optional_address(text: str) -> str:
    return _peer_address(text) if text else text


def _optional_url(text: str) -> str:
    return client_url(text) if text else text


_QUEUED_BYTES = 256 * 1024 * 1024
_DIRECTORY = Pattern(r"[^,\x00]{1,4096}", "the path of one directory")
ADMIN_TOKEN = Pattern(r"[!-~]{16,256}", "16 to 256 ASCII characters without spaces")

IDENTITY: tuple[ConfigDef, ...] = (
    ConfigDef(
        "node.id",
        int32(None, low=0),
        "This broker's id, unique in the cluster and never reused for another machine.",
        required=True,
        aliases=(Alias("broker.id", 1),),
    ),
    ConfigDef(
        "log.dirs",
        string(None, _DIRECTORY),
        "The data directory, prepared by `quorate storage format`. One per broker.",
        required=True,
        aliases=(Alias("log.dir", 1),),
        kafka_note="Exactly one directory, and no default: Kafka's is below /tmp.",
    ),
    ConfigDef(
        "controller.quorum.voters",
        Values(
            ConfigType.LIST,
            None,
            Parsed(_initial_voters, "a list of node@host:port or node@host:port:directory"),
        ),
        "The initial voters of the metadata quorum, by their peer listeners. Read when a "
        "directory is formatted; later changes of the quorum are in the metadata log. A broker "
        "that reaches no other also looks for them at these addresses.",
        kafka_note="The directory id may follow the port.",
    ),
    ConfigDef(
        "controller.quorum.bootstrap.servers",
        Values(ConfigType.LIST, "", Parsed(_bootstrap, "a list of host:port")),
        "Peer listeners of brokers in an existing cluster. A new broker joins it through the first "
        "that responds, and learns the addresses of all others.",
        kafka_note="The brokers' peer listeners. Only used while it reaches no other broker.",
    ),
    ConfigDef(
        "broker.rack",
        string(None, Pattern(r"[^\x00-\x1f]{1,255}", "text of 1 to 255 characters")),
        "The broker's rack or availability zone. Replicas of a partition are spread over racks, "
        "and over machines.",
    ),
    ConfigDef(
        "broker.workers",
        int32(1, low=1, high=WORKERS_MAX),
        "Number of brokers to run on this machine. Each uses one core. The first has these "
        "settings; further ones have ids that are 1000, 2000, ... higher, ports that are 1, 2, ... "
        "higher, and the directories `worker-1`, `worker-2`, ... in `log.dirs`. Limits apply to "
        "each of them. Format their directories with `quorate storage format --config`.",
        kafka=False,
    ),
    ConfigDef(
        "replica.selector.class",
        string(None, OneOfWords(("org.apache.kafka.common.replica.RackAwareReplicaSelector",))),
        "If set, consumers read from the replica in their own rack (`client.rack`, "
        "`broker.rack`), up to its high watermark. If not set, they read from the leader. Set it "
        "on all brokers, once all of them run a release that supports it.",
        kafka_note="Custom selectors cannot be loaded.",
    ),
)

LISTENERS: tuple[ConfigDef, ...] = (
    ConfigDef(
        "listeners",
        Values(
            ConfigType.LIST,
            "PLAINTEXT://127.0.0.1:9092",
            Parsed(parse_endpoints, "a list of NAME://host:port"),
        ),
        "Addresses to accept clients on. An empty host binds all interfaces; port 0 picks a free "
        "port.",
        kafka_note="Kafka's default binds all interfaces (`PLAINTEXT://:9092`).",
    ),
    ConfigDef(
        "advertised.listeners",
        Values(
            ConfigType.LIST,
            None,
            Parsed(parse_advertised, "a list of NAME://host:port that clients can connect to"),
        ),
        "Addresses that clients of each listener are given to connect to. Defaults to "
        "`listeners`. Required when a listener binds all interfaces.",
    ),
    ConfigDef(
        "listener.security.protocol.map",
        string(
            "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT",
            Parsed(_map_of_protocols, "a list of NAME:PROTOCOL"),
        ),
        "The security protocol of each listener name. Three names are special: ADMIN:SSL turns on "
        "HTTPS for `admin.listener`, STORE:SSL turns on TLS for `store.listener`, and ETCD:SSL "
        "for `store.etcd.listener`.",
    ),
    ConfigDef(
        "peer.listener",
        string("127.0.0.1:9093", Parsed(_peer_address, "host:port")),
        "Address to accept other brokers of the cluster on, for Raft and control messages.",
        kafka=False,
    ),
    ConfigDef(
        "peer.advertised.listener",
        string(None, Parsed(_peer_address, "host:port")),
        "Address that other brokers are given to connect to. Defaults to `peer.listener`.",
        kafka=False,
    ),
    ConfigDef(
        "peer.secret",
        password(Pattern(r"[!-~]{1,256}", "up to 256 ASCII characters without spaces")),
        "Shared secret with which brokers authenticate each other. Set the same random value on "
        "all brokers: `quorate storage random-id` generates one, and a new cluster needs at least "
        "16 characters. It does not encrypt the traffic: use "
        "`security.inter.broker.protocol` for that.",
        kafka=False,
    ),
    ConfigDef(
        "peer.alternate.secret",
        password(Pattern(r"[!-~]{1,256}", "up to 256 ASCII characters without spaces")),
        "A second secret that this broker accepts from others, while `peer.secret` is being "
        "changed. It has no effect without `peer.secret`.",
        kafka=False,
    ),
    ConfigDef(
        "security.inter.broker.protocol",
        string(
            "PLAINTEXT",
            OneOfWords(
                ("PLAINTEXT", "SSL"),
                tuple(
                    [
                        (word, "brokers authenticate each other with certificates: use SSL")
                        for word in ("SASL_PLAINTEXT", "SASL_SSL")
                    ]
                ),
            ),
        ),
        "With SSL, brokers encrypt the connections between them, and prove their `node.id` with "
        "certificates: each has the URI `quorate:node:ID` among its alternative names. The peer "
        "listener's TLS settings have the prefix `listener.name.peer.`. With PLAINTEXT, the peer "
        "listener also accepts TLS if it has a certificate and a trust store.",
    ),
    ConfigDef(
        "unsafe.open.peers",
        boolean(default=False),
        "Let any program that knows the cluster id join as a broker, without authentication. "
        "Unless this, `security.inter.broker.protocol=SSL` or `peer.secret` is set, "
        "`peer.listener` must be a loopback address, and no listener may demand a login.",
        kafka=False,
    ),
    ConfigDef(
        "unsafe.peer.secret.optional",
        boolean(default=False),
        "Also accept brokers that have no `peer.secret`, while a running cluster gets its first "
        "one.",
        kafka=False,
    ),
    ConfigDef(
        "unsafe.open.store",
        boolean(default=False),
        "Serve the key-value store to everybody who reaches its ports. Without this, "
        "`store.listener` needs a loopback address, TLS or `store.secret`, and "
        "`store.etcd.listener` a loopback address or TLS. With TLS alone, clients need a "
        "certificate until the store's authentication is enabled.",
        kafka=False,
    ),
    ConfigDef(
        "unsafe.store.secret.optional",
        boolean(default=False),
        "Also accept clients that have no `store.secret`, while a running store gets its first "
        "one.",
        kafka=False,
    ),
    ConfigDef(
        "admin.listener",
        string(None, Parsed(_optional_address, "host:port, or empty for none")),
        "Address of the HTTP endpoints: /metrics for Prometheus, /livez and /readyz. They are off "
        "unless this is set, for example to `127.0.0.1:9644`. Where ACLs are enforced, they name "
        "topics and groups only on loopback, unless a proxy has forwarded the request, and to "
        "clients with `admin.token` or a certificate. Others get pseudonyms.",
        kafka=False,
    ),
    ConfigDef(
        "admin.token",
        password(ADMIN_TOKEN),
        "Bearer token with which a client of `admin.listener`, such as Prometheus, sees the names "
        "of topics and groups although ACLs are enforced. `quorate storage random-id` generates "
        "one.",
        kafka=False,
    ),
    ConfigDef(
        "unsafe.open.admin",
        boolean(default=False),
        "Name topics and groups to every client of `admin.listener`, although ACLs are enforced.",
        kafka=False,
    ),
    ConfigDef(
        "store.listener",
        string(None, Parsed(_optional_address, "host:port, or empty for none")),
        "Address where this broker serves a small key-value store with locks, leases and "
        "watches, for other programs: `quorate meta`, or `quorate.store` in Python. The voters "
        "of the metadata quorum replicate the store, also those without this setting. Its TLS "
        "settings have the prefix `listener.name.store.`.",
        kafka=False,
    ),
    ConfigDef(
        "store.etcd.listener",
        string(None, Parsed(_optional_address, "host:port, or empty for none")),
        "Address where this broker serves the key-value store with etcd's API, for etcdctl, "
        "Patroni and other clients of etcd. Its TLS settings have the prefix "
        "`listener.name.etcd.`. If `store.secret` is set, it must be a loopback address or "
        "require client certificates. It needs the extra `etcd` (docs/start/install.md).",
        kafka=False,
    ),
    ConfigDef(
        "store.etcd.advertised.url",
        string(None, Parsed(_optional_url, "http[s]://host:port, or empty for none")),
        "The URL under which etcd's member list shows this broker. Defaults to "
        "`store.etcd.listener`. If that binds all interfaces, the host is the one that other "
        "brokers connect to.",
        kafka=False,
        side_effects=True,
    ),
    ConfigDef(
        "store.secret",
        password(Pattern(r"[!-~]{1,256}", "up to 256 ASCII characters without spaces")),
        "Shared secret that clients of `store.listener` must present. It encrypts nothing. "
        "Don't reuse `peer.secret`: anyone who knows that can join as a broker.",
        kafka=False,
    ),
    ConfigDef(
        "store.quota.bytes",
        int64(1024 * 1024 * 1024, low=1024),
        "Memory for the store's keys, values, history and leases. A full store accepts only reads, "
        "deletes and compactions. Use the same value on all brokers.",
        kafka=False,
    ),
    ConfigDef(
        "store.history.revisions",
        int64(10_000, low=0),
        "Past revisions that the key-value store keeps for reads and watches. It keeps fewer when "
        "it is near `store.quota.bytes`. The value on the store's leader applies.",
        kafka=False,
    ),
    ConfigDef(
        "store.max.transaction.keys",
        int64(1_000_000, low=1),
        "Maximum number of keys in the ranges of one transaction of the key-value store. A broker "
        "serves nothing else while it scans them.",
        kafka=False,
    ),
    ConfigDef(
        "store.max.watches",
        int64(1_000_000, low=1),
        "Maximum number of watches of the store's clients on this broker. Each takes about a "
        "kilobyte.",
        kafka=False,
    ),
    ConfigDef(
        "store.max.pending.bytes",
        int64(256 * 1024 * 1024, low=1024),
        "Memory for writes over etcd's API that wait for a majority.",
        kafka=False,
    ),
)

LIMITS: tuple[ConfigDef, ...] = (
    ConfigDef(
        "socket.request.max.bytes",
        int32(100 * 1024 * 1024, low=1024),
        "Maximum size of a request, capped at a sixteenth of the process's memory limit (cgroup "
        "or ulimit). The broker closes a connection that sends a larger one. Requests other than "
        "Produce and quorate's ImportBatches are limited to a tenth of this size, or to 1 MiB if "
        "that is more.",
    ),
    ConfigDef(
        "queued.max.request.bytes",
        Values(
            ConfigType.LONG,
            str(_QUEUED_BYTES),
            Parsed(_queued_bytes, f"a whole number up to {INT64}"),
        ),
        "Memory for incomplete and unanswered requests of all connections. Above it the broker "
        "stops reading from connections that need more. It is raised to twice "
        "socket.request.max.bytes if it is less, and capped at a sixteenth of the process's memory "
        "limit (cgroup or ulimit). Each waiting connection uses up to 4 KiB in addition.",
        kafka_note="Kafka's default is -1, no limit; here that means this default.",
    ),
    ConfigDef(
        "fetch.max.bytes",
        int32(55 * 1024 * 1024, low=1024),
        "Maximum size of the batches in one fetch response, whatever the client asks for. The "
        "first batch may exceed it.",
        dynamic=True,
    ),
    ConfigDef(
        "max.request.partition.size.limit",
        int32(2000, low=1),
        "Maximum number of partitions in one response of DescribeTopicPartitions.",
    ),
    ConfigDef(
        "max.incremental.fetch.session.cache.slots",
        int32(1000, low=0),
        "Maximum number of fetch sessions. Consumers without one send all of their partitions with "
        "each request.",
    ),
    ConfigDef(
        "max.connections",
        int32(10_000, low=1),
        "Maximum number of client connections; further ones are closed at once. Never more than "
        "half of the process's file descriptors (`ulimit -Hn`).",
        dynamic=True,
        kafka_note="Kafka's default is 2147483647.",
    ),
    ConfigDef(
        "max.connections.per.ip",
        int32(INT32, low=1),
        "Maximum number of client connections from one address.",
        dynamic=True,
        kafka_note="At least 1: with 0 no client could connect to change it back.",
    ),
    ConfigDef(
        "max.connection.creation.rate",
        int32(INT32, low=1),
        "Client connections accepted per second, over all listeners; further ones wait. To limit "
        "single IP addresses, use `quorate quota`.",
        dynamic=True,
    ),
    ConfigDef(
        "connections.max.idle.ms",
        Values(
            ConfigType.LONG,
            "600000",
            Lenient(
                Parsed(_idle_ms, f"a whole number from 1 to {INT64}, or -1"),
                Whole(-INT64 - 1, INT64),
                instead="-1",
            ),
        ),
        "Idle client connections are closed after this long; 0 or less: never.",
        dynamic=True,
    ),
    ConfigDef(
        "log.record.validation",
        string("records", OneOfWords(("header", "records"))),
        "How much of a produced batch the broker validates. With `records`, every record. With "
        "`header`, only its header and CRC, which saves CPU time: a batch with malformed records "
        "is then stored, and can hide later ones from consumers. Records are always validated in "
        "compacted topics, in delay topics, and in topics that check schemas.",
        dynamic=True,
        kafka_note="Kafka has no such setting, and always checks the records.",
    ),
    ConfigDef(
        "producer.id.expiration.ms",
        int32(86_400_000, low=1),
        "The state of an idempotent producer expires when it has written nothing for this long, "
        "by the clock of the partition's leader. Expiry may be late by up to an eighth of this "
        "time, plus twice `log.retention.check.interval.ms`.",
    ),
    ConfigDef(
        "log.dirs.free.bytes.min",
        int64(256 * 1024 * 1024, low=0),
        "Disk space of `log.dirs` to keep free, never less than twice `wal.part.bytes`. Below it, "
        "the broker transfers its leaderships, and refuses produce requests to partitions that "
        "only it can lead (KAFKA_STORAGE_ERROR). Below half of it, its follower replicas stop "
        "accepting entries too. Groups and transactions may use a part of it. It applies to each "
        "file system that holds folders of the broker.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "log.dirs.sync.ms.max",
        int32(1000, low=1),
        "The time above which a sync of the write-ahead log counts as slow. If the average stays "
        "above it for ten seconds, the broker transfers its leaderships, until syncs have taken "
        "less than half of this time for a minute. If more than half of the brokers are slow, "
        "none does this. A sync that has not returned counts with its duration so far.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "num.io.threads",
        int32(8, low=1),
        "Number of threads that read data which is not in the page cache. At most 64 are used.",
        dynamic=True,
    ),
    ConfigDef(
        "log.read.buffer.bytes",
        int64(64 * 1024 * 1024, low=1),
        "Memory for the data that the threads of `num.io.threads` have read from disk, including "
        "read-ahead. It is freed after ten idle seconds.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "log.read.timeout.ms",
        int32(10_000, low=1),
        "Timeout of a read from disk for a client. After it, the client gets KAFKA_STORAGE_ERROR, "
        "and retries.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "log.cleaner.backoff.ms",
        Values(ConfigType.LONG, "15000", Lenient(Whole(1, INT64), Whole(0, INT64))),
        "How long the cleaner waits before it checks the compacted partitions again, after it "
        "found nothing to do. 0 counts as 1.",
        dynamic=True,
    ),
    ConfigDef(
        "log.cleaner.dedupe.buffer.size",
        Values(ConfigType.LONG, "134217728", Lenient(Whole(1024 * 1024, INT64), Whole(1, INT64))),
        "Memory for the keys of all partitions that are compacted at the same time. A key takes "
        "about 200 bytes. A partition with more new keys is compacted in several passes. A value "
        "below 1 MiB counts as 1 MiB. Unless this is set, it is at most a quarter of the broker's "
        "memory limit.",
        dynamic=True,
    ),
    ConfigDef(
        "log.cleaner.enable", boolean(default=True), "Whether this broker compacts its replicas."
    ),
    ConfigDef(
        "log.cleaner.io.max.bytes.per.second",
        Values(ConfigType.DOUBLE, "1.7976931348623157E308", Decimal(1, None)),
        "Bytes per second that all compactions of a broker read and write together. Each gets this "
        "rate divided by `log.cleaner.threads`.",
        dynamic=True,
    ),
    ConfigDef(
        "log.cleaner.threads",
        Values(ConfigType.INT, "1", Lenient(Whole(1, 64), Whole(1, INT32))),
        "Number of partitions that are compacted at the same time, each in a process of its own. "
        "A value above 64 counts as 64.",
        dynamic=True,
        kafka_note="To turn compaction off, set `log.cleaner.enable`, not 0 here.",
    ),
    ConfigDef(
        "log.retention.check.interval.ms",
        int64(300_000, low=1),
        "How often partitions are checked for segments to delete.",
        dynamic=True,
    ),
)


STORED_DATA: tuple[ConfigDef, ...] = (
    ConfigDef(
        "log.index.cache.bytes",
        int64(16 * 1024 * 1024, low=0),
        "Memory for caching the segments' indexes and lists of aborted transactions, which are "
        "otherwise read from disk.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "log.scrub.bytes.per.second",
        int64(8 * 1024 * 1024, low=0),
        "The rate at which the scrub reads all replicas in the background, to find damage. 0: off.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "log.scrub.interval.ms",
        int64(3_600_000, low=0),
        "Minimum time between the starts of two passes of the scrub, which reads all replicas to "
        "find damage.",
        dynamic=True,
        kafka=False,
    ),
)

DEFAULT_REPLICATION_FACTOR = "default.replication.factor"
MIN_REPLICATION_FACTOR = "min.replication.factor"

TOPICS_LIVES: tuple[ConfigDef, ...] = (
    ConfigDef(
        "auto.create.topics.enable",
        boolean(default=True),
        "Create missing topics when a client asks for them, if the client allows it. "
        "A name that begins with `delay.` is left for a delay topic, except with "
        "`unsafe.kafka.defaults`.",
        dynamic=True,
    ),
    ConfigDef(
        "delete.topic.enable",
        boolean(default=True),
        "Whether clients may delete topics through this broker. Use the same value on all brokers.",
    ),
    ConfigDef(
        "num.partitions",
        int32(1, low=1, high=10_000),
        "Default number of partitions of new topics.",
        dynamic=True,
    ),
    ConfigDef(
        DEFAULT_REPLICATION_FACTOR,
        int32(3, low=1, high=7),
        "Default number of replicas of new topics. Unless it is set, it is 1 in a cluster of fewer "
        "than three brokers. Those that are down count, as do voters that have not started yet. "
        "The workers of one broker (`broker.workers`) count once.",
        dynamic=True,
        kafka_note="1 in Kafka. At most 7, so that the largest topic fits in one metadata entry.",
    ),
    ConfigDef(
        MIN_REPLICATION_FACTOR,
        int32(1, low=1, high=7),
        "Refuse new topics with fewer replicas, and reassignments that shrink a partition to "
        "fewer. It also raises a lower default.replication.factor. Internal topics are exempt. Use "
        "the same value on all brokers.",
        dynamic=True,
        kafka=False,
        side_effects=True,
    ),
)

BALANCE: tuple[ConfigDef, ...] = (
    ConfigDef(
        "auto.leader.rebalance.enable",
        boolean(default=True),
        "Move leaderships back to the preferred replicas (the first of an assignment) after "
        "failures.",
        dynamic=True,
        kafka_note="Each leader decides for its own partitions; Kafka's controller does it for "
        "all.",
    ),
    ConfigDef(
        "auto.replica.rebalance.enable",
        boolean(default=False),
        "Let the controller move replicas by itself: it gives a new broker its share of the "
        "partitions, replaces lost and damaged replicas, and moves replicas off disks that are "
        "filling. Use the same value on all brokers.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "auto.replica.rebalance.broker.failure.threshold.ms",
        int64(3_600_000, low=-1),
        "With auto.replica.rebalance.enable, the replicas of a broker that has been down for this "
        "long are replaced by new ones on other brokers, and its vote is given to another one. -1: "
        "never. The time starts again when another broker becomes the controller.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "auto.replica.rebalance.disk.percent.max",
        int32(80, low=20, high=100),
        "With auto.replica.rebalance.enable, replicas move off a disk whose usage exceeds this "
        "percentage, or whose free space is close to log.dirs.free.bytes.min. They go to disks "
        "that stay ten percentage points below this limit.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "auto.replica.rebalance.missing.brokers.max",
        int32(1, low=0, high=255),
        "While more than this many registered brokers are down, the controller does not begin to "
        "move replicas off disks that are filling.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "auto.replica.refill.enable",
        boolean(default=False),
        "When a broker returns with a new directory, copy its partitions back to it, as `quorate "
        "broker re-replicate` does. Use the same value on all brokers. The container image sets "
        "it.",
        dynamic=True,
        kafka=False,
    ),
    ConfigDef(
        "leader.imbalance.check.interval.seconds",
        Values(ConfigType.LONG, "300", Lenient(Whole(1, INT32), Whole(1, INT64))),
        "How often, in seconds, a broker checks for leaderships to return to their preferred "
        "replicas. A broker that has started or reconnected gets its leaderships back after 35 "
        "seconds, when DNS caches have its new address, and one that has stopped draining at once.",
        dynamic=True,
    ),
)

LIVENESS: tuple[ConfigDef, ...] = (
    ConfigDef(
        "broker.drain.enable",
        boolean(default=False),
        "Drain the broker: its leaderships move to other replicas that can lead, and new "
        "partitions are placed on other brokers while there are enough. `quorate broker drain` "
        "sets it for one broker, `--undo` unsets it.",
        dynamic=True,
        kafka=False,
        side_effects=True,
    ),
    ConfigDef(
        "broker.drain.automatic.enable",
        boolean(default=True),
        "Hand over the broker's leaderships while its process is starved, or its appends reach no "
        "follower, and step down where lost appends stop a partition's writes. A full, slow or "
        "hanging disk drains the broker whatever this says.",
        kafka=False,
    ),
    ConfigDef(
        "broker.heartbeat.interval.ms",
        int32(2000, low=1),
        "How often a broker sends a heartbeat to the controller.",
    ),
    ConfigDef(
        "broker.session.timeout.ms",
        int32(9000, low=1),
        "The controller fences a broker that has sent no heartbeat for this long.",
    ),
)

BROKERS: tuple[ConfigDef, ...] = (
    IDENTITY
    + LISTENERS
    + LIMITS
    + QUOTAS
    + TOPICS_LIVES
    + GROUPS
    + STORED_DATA
    + TRANSACTIONS
    + BALANCE
    + LIVENESS
)
