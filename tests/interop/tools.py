"""Calls of Kafka's command-line tools, in their order: later ones use what earlier ones made."""

from typing import NamedTuple

BOOTSTRAP = "BOOTSTRAP"
"""Stands for the brokers' addresses; without it `--bootstrap-server` comes first."""


class Call(NamedTuple):
    """One call; it passes when it ends in time and prints all of `prints`."""

    name: str
    tool: str
    arguments: str
    prints: str
    """A regular expression, searched in all that the tool printed."""
    stdin: str = ""


RECORDS = "".join(f"k{n % 3}:value-{n}\n" for n in range(10))
ACLS = "AclCommand"
TOPICS, CONFIGS, GROUPS = "TopicCommand", "ConfigCommand", "consumer.group.ConsumerGroupCommand"
SHARES = "consumer.group.ShareGroupCommand"
PRODUCER, CONSUMER = "ConsoleProducer", "consumer.ConsoleConsumer"
REASSIGN = "reassign.ReassignPartitionsCommand"

CALLS = (
    Call(
        "cluster id", "ClusterTool", "cluster-id --bootstrap-server BOOTSTRAP", r"Cluster ID: .{22}"
    ),
    Call(
        "list endpoints",
        "ClusterTool",
        "list-endpoints --bootstrap-server BOOTSTRAP",
        r"(?s)(127\.0\.0\.1.*){3}",
    ),
    Call("broker API versions", "BrokerApiVersionsCommand", "", r"Produce\(0\): \d+ to \d+"),
    Call("describe features", "FeatureCommand", "describe", r"metadata\.version"),
    Call(
        "quorum status",
        "MetadataQuorumCommand",
        "describe --status",
        r"LeaderId:\s+\d+[^$]*CurrentVoters",
    ),
    Call("quorum replication", "MetadataQuorumCommand", "describe --replication", r"Leader\s"),
    # topics
    Call(
        "create a topic",
        TOPICS,
        "--create --topic orders --partitions 6 "
        "--replication-factor 3 --config retention.ms=7200000",
        r"Created topic orders",
    ),
    Call(
        "create it again if it does not exist",
        TOPICS,
        "--create --if-not-exists --topic orders --partitions 6",
        r"^\s*$|exists",
    ),
    Call("create it again", TOPICS, "--create --topic orders", r"already exists"),
    Call(
        "create one with a misspelt setting",
        TOPICS,
        "--create --topic wrong --config retention.mss=1",
        r"(?i)unknown topic config|retention\.mss",
    ),
    Call(
        "create one with many settings",
        TOPICS,
        "--create --topic tuned --partitions 1 --replication-factor 3 --config flush.ms=1000 "
        "--config segment.jitter.ms=10 --config compression.type=zstd "
        "--config min.insync.replicas=2 "
        "--config index.interval.bytes=4096 --config unclean.leader.election.enable=false",
        r"Created topic tuned",
    ),
    Call("list topics", TOPICS, "--list", r"(?s)orders.*tuned"),
    Call(
        "describe a topic",
        TOPICS,
        "--describe --topic orders",
        r"PartitionCount: 6.*ReplicationFactor: 3",
    ),
    Call("describe under-replicated", TOPICS, "--describe --under-replicated-partitions", r"^\s*$"),
    Call("add partitions", TOPICS, "--alter --topic orders --partitions 8", r"^\s*$"),
    Call("describe them", TOPICS, "--describe --topic orders", r"PartitionCount: 8"),
    # settings
    Call(
        "change a topic's setting",
        CONFIGS,
        "--alter --entity-type topics --entity-name orders --add-config retention.bytes=1000000",
        r"Completed updating",
    ),
    Call(
        "describe a topic's settings",
        CONFIGS,
        "--describe --entity-type topics --entity-name orders",
        r"retention\.bytes=1000000",
    ),
    Call(
        "describe all of a topic's settings",
        CONFIGS,
        "--describe --all --entity-type topics --entity-name orders",
        r"(?s)flush\.ms.*segment\.jitter\.ms",
    ),
    Call(
        "delete a topic's setting",
        CONFIGS,
        "--alter --entity-type topics --entity-name orders --delete-config retention.bytes",
        r"Completed updating",
    ),
    Call(
        "describe a broker's settings",
        CONFIGS,
        "--describe --all --entity-type brokers --entity-name 1",
        r"num\.io\.threads",
    ),
    Call(
        "change a setting of all brokers",
        CONFIGS,
        "--alter --entity-type brokers --entity-default --add-config log.retention.ms=7200000",
        r"Completed updating",
    ),
    Call(
        "describe a broker's loggers",
        CONFIGS,
        "--describe --entity-type broker-loggers --entity-name 1",
        r"=(INFO|WARN)",
    ),
    Call(
        "describe a group's settings",
        CONFIGS,
        "--describe --all --entity-type groups --entity-name readers",
        r"consumer\.session\.timeout\.ms",
    ),
    Call(
        "change a group's session time-out",
        CONFIGS,
        "--alter --entity-type groups --entity-name readers "
        "--add-config consumer.session.timeout.ms=50000",
        r"Completed updating",
    ),
    Call(
        "a session time-out that brokers do not allow",
        CONFIGS,
        "--alter --entity-type groups --entity-name readers "
        "--add-config consumer.session.timeout.ms=1000",
        r"group\.consumer\.min\.session\.timeout\.ms|must be in the range 45000 to",
    ),
    Call(
        "set a client's quota",
        CONFIGS,
        "--alter --entity-type clients --entity-name app --add-config producer_byte_rate=1000000",
        r"Completed updating",
    ),
    Call(
        "set the quotas of all users",
        CONFIGS,
        "--alter --entity-type users --entity-default "
        "--add-config consumer_byte_rate=2000000,request_percentage=200",
        r"Completed updating",
    ),
    Call(
        "set the quota of a user's client",
        CONFIGS,
        "--alter --entity-type users --entity-name alice --entity-type clients --entity-name app "
        "--add-config controller_mutation_rate=10.5",
        r"Completed updating",
    ),
    Call(
        "set an address's quota",
        CONFIGS,
        "--alter --entity-type ips --entity-name 10.0.0.1 "
        "--add-config connection_creation_rate=100",
        r"Completed updating",
    ),
    Call(
        "describe quotas",
        CONFIGS,
        "--describe --entity-type users --entity-type clients",
        r"user-principal 'alice', client-id 'app' are controller_mutation_rate=10\.5",
    ),
    Call(
        "delete a client's quota",
        CONFIGS,
        "--alter --entity-type clients --entity-name app --delete-config producer_byte_rate",
        r"Completed updating",
    ),
    Call(
        "set a user's password",
        CONFIGS,
        "--alter --entity-type users --entity-name erin --add-config SCRAM-SHA-256=[password=word]",
        r"Completed updating",
    ),
    Call(
        "describe how a user authenticates",
        CONFIGS,
        "--describe --entity-type users --entity-name erin",
        r"user-principal 'erin' are SCRAM-SHA-256=iterations=4096",
    ),
    Call("describe client metrics", "ClientMetricsCommand", "--list", r"^\s*$"),
    # records
    Call(
        "produce from the console",
        PRODUCER,
        "--topic orders --reader-property parse.key=true --reader-property key.separator=:",
        r"^[\s>]*$",
        RECORDS,
    ),
    Call(
        "produce compressed, without idempotence",
        PRODUCER,
        "--topic orders --compression-codec zstd --command-property enable.idempotence=false",
        r"^[\s>]*$",
        "plain\n",
    ),
    Call(
        "consume to the console",
        CONSUMER,
        "--topic orders --from-beginning --max-messages 11 --timeout-ms 30000",
        r"Processed a total of 11 messages",
    ),
    Call(
        "consume in a group, committed only",
        CONSUMER,
        "--topic orders --group readers --from-beginning --max-messages 11 --timeout-ms 30000 "
        "--isolation-level read_committed",
        r"Processed a total of 11 messages",
    ),
    Call(
        "consume in a group of the new protocol",
        CONSUMER,
        "--topic orders --group modern --from-beginning --max-messages 11 --timeout-ms 30000 "
        "--consumer-property group.protocol=consumer",
        r"Processed a total of 11 messages",
    ),
    Call(
        "consume by a regular expression",
        CONSUMER,
        "--include ord.* --group pattern --from-beginning --max-messages 11 --timeout-ms 30000 "
        "--consumer-property group.protocol=consumer",
        r"Processed a total of 11 messages",
    ),
    Call(
        "latest offsets",
        "GetOffsetShell",
        "--topic orders --time latest",
        r"(?s)(orders:\d:\d+\s+){8}",
    ),
    Call(
        "earliest offsets",
        "GetOffsetShell",
        "--topic orders --time earliest",
        r"(?s)(orders:\d:0\s+){8}",
    ),
    Call(
        "offsets of the largest timestamps",
        "GetOffsetShell",
        "--topic orders --time max-timestamp",
        r"orders:\d:\d",
    ),
    Call(
        "earliest local offsets",
        "GetOffsetShell",
        "--topic orders --time earliest-local",
        r"orders:\d:0",
    ),
    Call(
        "measure a producer",
        "ProducerPerformance",
        "--topic tuned --num-records 2000 --record-size 100 --throughput -1 "
        "--bootstrap-server BOOTSTRAP --command-property acks=all",
        r"2000 records sent",
    ),
    Call(
        "measure a transactional producer",
        "ProducerPerformance",
        "--topic tuned --num-records 100 --record-size 100 --throughput -1 "
        "--bootstrap-server BOOTSTRAP "
        "--transactional-id perf --transaction-duration-ms 100",
        r"100 records sent",
    ),
    Call(
        "measure a consumer",
        "ConsumerPerformance",
        "--topic tuned --num-records 2000 --timeout 20000",
        r"\d{4}-\d\d-\d\d.*, 2\d{3}, ",
    ),
    Call(
        "verifiable producer",
        "VerifiableProducer",
        "--topic tuned --max-messages 20",
        r'"sent":20,"acked":20',
    ),
    Call(
        "end-to-end latency",
        "EndToEndLatency",
        "--topic tuned --num-records 50 --producer-acks all --record-size 100",
        r"Percentiles",
    ),
    Call(
        "delete records",
        "DeleteRecordsCommand",
        "--offset-json-file FILE",
        r"low_watermark: 5",
        '{"partitions":[{"topic":"tuned","partition":0,"offset":5}],"version":1}',
    ),
    # groups
    Call("list groups", GROUPS, "--list", r"readers"),
    Call("list groups of all types", "GroupsCommand", "--list", r"readers\s+Classic"),
    Call("list groups of the new protocol", "GroupsCommand", "--list", r"modern\s+Consumer"),
    Call(
        "describe a group of the new protocol",
        GROUPS,
        "--describe --group modern",
        r"(?s)modern\s+orders\s+\d\s+\d+\s+\d+\s+0",
    ),
    Call(
        "describe a group",
        GROUPS,
        "--describe --group readers",
        r"(?s)readers\s+orders\s+\d\s+\d+\s+\d+\s+0",
    ),
    Call("a group's state", GROUPS, "--describe --state --group readers", r"readers.*Empty"),
    Call(
        "reset a group's offsets",
        GROUPS,
        "--reset-offsets --to-earliest --execute --group readers --topic orders",
        r"readers\s+orders\s+\d\s+0",
    ),
    Call(
        "delete a group's offsets",
        GROUPS,
        "--delete-offsets --group readers --topic orders",
        r"orders\s+0\s+Successful",
    ),
    Call(
        "reset a new group's offsets",
        GROUPS,
        "--reset-offsets --to-latest --execute --group new --topic orders",
        r"new\s+orders\s+\d\s+\d",
    ),
    Call("delete groups", GROUPS, "--delete --group readers --group new", r"successful"),
    # the cluster
    Call("log directories", "LogDirsCommand", "--describe", r'"partition":"orders-0"'),
    Call(
        "elect preferred leaders",
        "LeaderElectionCommand",
        "--election-type preferred --all-topic-partitions",
        r"(?i)successfully|Valid replica already elected|^\s*$",
    ),
    Call(
        "propose a reassignment",
        REASSIGN,
        "--generate --broker-list 1,2,3 --topics-to-move-json-file FILE",
        r"Proposed partition reassignment",
        '{"topics":[{"topic":"tuned"}],"version":1}',
    ),
    Call(
        "reassign a partition",
        REASSIGN,
        "--execute --throttle 10000000 --reassignment-json-file FILE",
        r"throttle limit was set[\s\S]*Successfully started",
        '{"version":1,"partitions":[{"topic":"tuned","partition":0,"replicas":[3,2,1]}]}',
    ),
    Call(
        "verify a reassignment",
        REASSIGN,
        "--verify --reassignment-json-file FILE",
        r"is completed[\s\S]*Clearing broker-level throttles[\s\S]*Clearing topic-level throttles",
        '{"version":1,"partitions":[{"topic":"tuned","partition":0,"replicas":[3,2,1]}]}',
    ),
    Call("list transactions", "TransactionsCommand", "list", r"TransactionalId"),
    Call(
        "describe a partition's producers",
        "TransactionsCommand",
        "describe-producers --topic orders --partition 0",
        r"ProducerId",
    ),
    Call(
        "allow a producer",
        ACLS,
        "--add --allow-principal User:alice --producer --topic orders --transactional-id tx",
        r"(?=[\s\S]*name=orders,.*(\n.+)*operation=WRITE)[\s\S]*name=tx,",
    ),
    Call(
        "allow a consumer",
        ACLS,
        "--add --allow-principal User:bob --consumer --topic ord --group readers "
        "--resource-pattern-type prefixed",
        r"(?s)(?=.*name=ord, patternType=PREFIXED)(?=.*name=readers)",
    ),
    Call(
        "deny something to an address",
        ACLS,
        "--add --deny-principal User:eve --deny-host 10.0.0.1 --operation Read --topic orders",
        r"host=10\.0\.0\.1, operation=READ, permissionType=DENY",
    ),
    Call("list ACLs", ACLS, "--list", r"(?s)(?=.*User:alice)(?=.*User:bob)(?=.*User:eve)"),
    Call(
        "list the ACLs that apply to a topic",
        ACLS,
        "--list --topic orders --resource-pattern-type match",
        r"name=ord, patternType=PREFIXED",
    ),
    Call(
        "remove ACLs",
        ACLS,
        "--remove --force --topic orders",
        r"^\s*$",
    ),
    Call("list the ACLs left", ACLS, "--list --topic orders", r"^\s*$"),
    # share groups
    Call("list share groups", SHARES, "--list", r"^\s*$"),
    Call(
        "begin a share group with the first record",
        CONFIGS,
        "--alter --entity-type groups --entity-name workers "
        "--add-config share.auto.offset.reset=earliest",
        r"Completed updating",
    ),
    Call(
        "consume in a share group",
        "consumer.ConsoleShareConsumer",
        "--topic orders --group workers --max-messages 11 --timeout-ms 30000",
        r"Processed a total of 11 messages",
    ),
    Call(
        "describe a share group",
        SHARES,
        "--describe --group workers",
        r"workers\s+orders\s+\d\s+\d+\s+0",
    ),
    Call(
        "reset a share group's offsets",
        SHARES,
        "--reset-offsets --to-earliest --execute --group workers --topic orders",
        r"workers\s+orders\s+\d\s+0",
    ),
    Call("delete a share group", SHARES, "--delete --group workers", r"successful"),
    Call(
        "create a topic for dead letters",
        TOPICS,
        "--create --topic dlq.returns --config errors.deadletterqueue.group.enable=true",
        r"Created topic dlq\.returns",
    ),
    Call(
        "give a share group dead letters",
        CONFIGS,
        "--alter --entity-type groups --entity-name returns --add-config "
        "share.auto.offset.reset=earliest,errors.deadletterqueue.topic.name=dlq.returns,"
        "errors.deadletterqueue.copy.record.enable=true",
        r"Completed updating",
    ),
    Call("produce what will be dead letters", PRODUCER, "--topic returns", r"", "broken\n"),
    Call(
        "reject what becomes dead letters",
        "consumer.ConsoleShareConsumer",
        "--topic returns --group returns --max-messages 1 --timeout-ms 30000 --reject",
        r"Processed a total of 1 messages",
    ),
    Call(
        "consume dead letters",
        CONSUMER,
        "--topic dlq.returns --from-beginning --max-messages 1 --timeout-ms 30000 "
        "--formatter-property print.headers=true",
        r"__dlq\.errors\.offset:0.*Offset rejected by client\.\s+broken",
    ),
    Call("list streams groups", "streams.StreamsGroupCommand", "--list", r"^\s*$"),
    Call("delete a topic", TOPICS, "--delete --topic orders", r"^\s*$"),
    Call("describe it then", TOPICS, "--describe --topic orders", r"does not exist"),
)
