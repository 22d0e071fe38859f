"""The meaning of each error code that this broker returns, and what to do about it, for
docs/reference/apis.md.

A test checks that these are exactly the codes that the broker can return.
"""

from typing import NamedTuple

from partitions.protocol.errors import ErrorCode


class Meaning(NamedTuple):
    """One row of the table of error codes."""

    when: str
    do: str


_CLIENT = "Nothing: clients handle it."
_BUG_OF_CLIENT = "Report it to the client's authors."
_DENIED = "Add an ACL for the client with `quorate acl create`."
_AGAIN = "Nothing: clients rejoin."

MEANINGS: dict[ErrorCode, Meaning] = {
    ErrorCode.UNKNOWN_SERVER_ERROR: Meaning(
        "A bug in the broker, an unreadable response of another broker, or a group's "
        "record that does not fit in a batch.",
        "Check the broker's log at that time.",
    ),
    ErrorCode.OFFSET_OUT_OF_RANGE: Meaning(
        "Fetch below the log start offset or beyond the log's end, DeleteRecords above the high "
        "watermark, or ImportBatches beyond the log's end.",
        "Consumers follow `auto.offset.reset`. Give `quorate topic trim` an offset up to the high "
        "watermark.",
    ),
    ErrorCode.CORRUPT_MESSAGE: Meaning(
        "A produced batch whose CRC, length or compressed data is wrong.",
        "Clients retry. If it persists, the network or the client corrupts data.",
    ),
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: Meaning(
        "The topic or partition does not exist, as far as this broker knows.",
        "Create it. Right after its creation, retry.",
    ),
    ErrorCode.LEADER_NOT_AVAILABLE: Meaning(
        "No leader of the partition is known: the partition is new, or an election is pending. Or "
        "the batch follows a refused one, or its producer is unknown and begins above sequence 0: "
        "the client sends its batches again, in order.",
        "Wait. If it persists, `quorate cluster status` names the missing brokers.",
    ),
    ErrorCode.NOT_LEADER_OR_FOLLOWER: Meaning(
        "Another broker leads the partition. If the leadership was lost before an idempotent "
        "producer's batch was committed, the batch may or may not be written.",
        _CLIENT + " A retry writes no duplicate.",
    ),
    ErrorCode.UNSUPPORTED_SASL_MECHANISM: Meaning(
        "The listener does not have the `sasl.mechanism` of the client; or a SCRAM credential for "
        "an unknown mechanism.",
        "The response lists those that it has: `sasl.enabled.mechanisms`.",
    ),
    ErrorCode.ILLEGAL_SASL_STATE: Meaning(
        "An authentication on a listener without SASL, or within another authentication.",
        "Set the client's `security.protocol` to that of the listener.",
    ),
    ErrorCode.SASL_AUTHENTICATION_FAILED: Meaning(
        "Wrong user, password or token. The client is not told which.",
        "The broker's log has the reason: `login failed`.",
    ),
    ErrorCode.REQUEST_TIMED_OUT: Meaning(
        "Not completed within the request's timeout or before the leader changed, or the leader "
        "has too many uncommitted records. The request may still take effect.",
        "Check that a majority of the replicas is up and that their disks keep up.",
    ),
    ErrorCode.MESSAGE_TOO_LARGE: Meaning(
        "A batch is larger than the topic's `max.message.bytes`, or too large when decompressed.",
        "Use smaller records or batches, or raise the setting.",
    ),
    ErrorCode.OFFSET_METADATA_TOO_LARGE: Meaning(
        "The metadata of a committed offset is longer than `offset.metadata.max.bytes`.",
        "Shorten it.",
    ),
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS: Meaning(
        "The coordinator of the group or transactional id is loading its log, or has too many "
        "uncommitted records; or a producer id is requested before the broker is registered.",
        _CLIENT,
    ),
    ErrorCode.COORDINATOR_NOT_AVAILABLE: Meaning(
        "The coordinator's topic (`__consumer_offsets`, `__transaction_state` or "
        "`__share_group_state`) does not exist yet, or its partition has no leader, lacks a "
        "majority or cannot be loaded.",
        "Wait. If it persists, read the broker's log, and check that there are enough brokers for "
        "the topic's replication factor, such as `offsets.topic.replication.factor`.",
    ),
    ErrorCode.NOT_COORDINATOR: Meaning(
        "Another broker coordinates the group or transactional id.",
        _CLIENT,
    ),
    ErrorCode.INVALID_TOPIC_EXCEPTION: Meaning(
        "The topic's name is invalid, or differs from another only in `.` and `_`; or the topic "
        "is internal, which clients may only read.",
        "Choose another name.",
    ),
    ErrorCode.NOT_ENOUGH_REPLICAS: Meaning(
        "Fewer replicas are in sync than `min.insync.replicas`, the schemas of records cannot "
        "be looked up, or the transaction's coordinator is not ready. The batch was not written.",
        "`quorate cluster status` names the brokers that are missing; clients retry.",
    ),
    ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND: Meaning(
        "The batch is committed and stays, but fewer replicas than `min.insync.replicas` have it: "
        "the others are disconnected, or have not stored it within 30 s.",
        "Restart the missing brokers. Clients retry; idempotent producers write no duplicates.",
    ),
    ErrorCode.INVALID_REQUIRED_ACKS: Meaning(
        "`acks` is not 0, 1 or -1 (all), or is not -1 for a transactional batch.",
        "Correct it.",
    ),
    ErrorCode.ILLEGAL_GENERATION: Meaning(
        "The member's generation of the group is outdated.",
        _AGAIN,
    ),
    ErrorCode.INCONSISTENT_GROUP_PROTOCOL: Meaning(
        "The member has no assignor in common with the others, or another protocol type.",
        "Give all members the same `partition.assignment.strategy`.",
    ),
    ErrorCode.INVALID_GROUP_ID: Meaning(
        "The group's id is empty. Or a group's id, an instance's id or a protocol's name is "
        "longer than 4,096 bytes.",
        "Choose another id.",
    ),
    ErrorCode.UNKNOWN_MEMBER_ID: Meaning(
        "The group does not know the member: its session expired, or an offset is committed from "
        "outside to a group that has members.",
        _AGAIN + " If it repeats, processing may take longer than `max.poll.interval.ms`.",
    ),
    ErrorCode.INVALID_SESSION_TIMEOUT: Meaning(
        "`session.timeout.ms` is not between `group.min.session.timeout.ms` and "
        "`group.max.session.timeout.ms`.",
        "Change the client's value or the limits.",
    ),
    ErrorCode.REBALANCE_IN_PROGRESS: Meaning(
        "The group is being rebalanced.",
        _AGAIN,
    ),
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: Meaning(
        "The client may not do this to the topic.",
        "Add an ACL for the client with `quorate acl create`.",
    ),
    ErrorCode.SECURITY_DISABLED: Meaning(
        "A request about ACLs, while no authorizer is configured.",
        "Set `authorizer.class.name` on all brokers.",
    ),
    ErrorCode.GROUP_AUTHORIZATION_FAILED: Meaning(
        "The client may not do this to the group.", _DENIED
    ),
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: Meaning(
        "The client may not do this to the cluster.", _DENIED
    ),
    ErrorCode.INVALID_TIMESTAMP: Meaning(
        "A record's timestamp is further from the broker's clock than the topic allows.",
        "Correct the clocks, or change `message.timestamp.before.max.ms` or "
        "`message.timestamp.after.max.ms`.",
    ),
    ErrorCode.UNSUPPORTED_VERSION: Meaning(
        "The request needs a higher feature level than the cluster has, or UpdateFeatures asks "
        "for a level that a registered broker lacks. Or ApiVersions has an unsupported "
        "version, or a request uses something that its version lacks, such as a special timestamp "
        "of ListOffsets.",
        "Raise the [feature level](../operate/upgrade.md#feature-levels) once all brokers are "
        "upgraded. Clients handle ApiVersions by themselves.",
    ),
    ErrorCode.TOPIC_ALREADY_EXISTS: Meaning(
        "A topic with this name exists.", "Nothing, or `quorate topic create --if-not-exists`."
    ),
    ErrorCode.INVALID_PARTITIONS: Meaning(
        "The number of partitions is not positive, or not larger than the current one.",
        "Use a larger number: partitions cannot be removed.",
    ),
    ErrorCode.INVALID_REPLICATION_FACTOR: Meaning(
        "The replication factor is not between 1 and 7, or larger than the number of brokers, or "
        "below `min.replication.factor`, or no majority of the replicas would be live.",
        "Start more brokers, or use another factor. If there is a minimum, CreateTopics returns it "
        "as the `replication_factor`.",
    ),
    ErrorCode.INVALID_REPLICA_ASSIGNMENT: Meaning(
        "A manual assignment has gaps, duplicates, unknown brokers or unequal lengths.",
        "Correct it; the message says what is wrong.",
    ),
    ErrorCode.INVALID_CONFIG: Meaning(
        "The setting or its value is invalid, cannot be changed at run time, or belongs to an "
        "internal topic.",
        "The message says what is allowed; [configuration.md](configuration.md) lists all.",
    ),
    ErrorCode.NOT_CONTROLLER: Meaning(
        "The broker could not reach the controller in time.",
        "Retry. If it persists, a majority of the voters is down: see `quorate cluster status`.",
    ),
    ErrorCode.INVALID_REQUEST: Meaning(
        "A field is invalid, an item is duplicated, or a consumer claims to be a broker.",
        "The message names the field.",
    ),
    ErrorCode.UNSUPPORTED_FOR_MESSAGE_FORMAT: Meaning(
        "The message format is older than Kafka 0.11.",
        "Upgrade the client.",
    ),
    ErrorCode.POLICY_VIOLATION: Meaning(
        "A [limit](limits.md) is exceeded, such as 10,000 partitions per request, 200,000 in the "
        "cluster, 10,000 quotas, or that of groups, committed offsets or transactional ids. Or "
        "the request would delete records of a topic with `cleanup.policy=compact`, delete the "
        "schema registry's topic, or remove a broker that still runs, votes or has replicas. Or a "
        "producer writes to a topic that a restore or a mirror is filling.",
        "The message says which; see [differences.md](differences.md).",
    ),
    ErrorCode.UNKNOWN_PRODUCER_ID: Meaning(
        "A transactional batch has the sequence numbers of an ended transaction, or its "
        "transaction may have got a delayed batch of an aborted one.",
        "Abort, and repeat the transaction. KafkaJS needs a new producer.",
    ),
    ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER: Meaning(
        "A batch of an idempotent producer does not follow its previous one, which was "
        "refused or lost.",
        _CLIENT + " A client that reports it instead has lost a batch.",
    ),
    ErrorCode.INVALID_PRODUCER_EPOCH: Meaning(
        "A producer with the same id and a newer epoch has written to the partition.",
        "Create a new producer.",
    ),
    ErrorCode.INVALID_TXN_STATE: Meaning(
        "The request does not fit the state of the transaction: there is none to end, it has "
        "timed out, or a batch is not part of it.",
        "Abort the transaction, and repeat it.",
    ),
    ErrorCode.INVALID_PRODUCER_ID_MAPPING: Meaning(
        "The producer's id does not belong to its transactional id, whose state may have expired "
        "(`transactional.id.expiration.ms`).",
        "Create a new producer.",
    ),
    ErrorCode.INVALID_TRANSACTION_TIMEOUT: Meaning(
        "The producer's `transaction.timeout.ms` is larger than the broker's "
        "`transaction.max.timeout.ms`.",
        "Use a smaller value in the producer.",
    ),
    ErrorCode.CONCURRENT_TRANSACTIONS: Meaning(
        "The previous transaction of the transactional id is still being completed.", _CLIENT
    ),
    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED: Meaning(
        "The client may not do this with the transactional id, or sends a batch of a transaction "
        "without one.",
        _DENIED,
    ),
    ErrorCode.TRANSACTION_COORDINATOR_FENCED: Meaning(
        "WriteTxnMarkers has an older coordinator epoch than the producer's last marker.",
        "Use the coordinator epoch from DescribeProducers.",
    ),
    ErrorCode.TRANSACTIONAL_ID_NOT_FOUND: Meaning(
        "The transactional id does not exist.", "List the transactions to find the right one."
    ),
    ErrorCode.OPERATION_NOT_ATTEMPTED: Meaning(
        "Nothing was done for this partition, because of an error with another one in the request.",
        "See the other partitions.",
    ),
    ErrorCode.UNSTABLE_OFFSET_COMMIT: Meaning(
        "An open transaction has changed the committed offset, and may still be aborted.", _CLIENT
    ),
    ErrorCode.PRODUCER_FENCED: Meaning(
        "Another producer has started with the same `transactional.id`, or the transaction was "
        "open for longer than `transaction.timeout.ms`.",
        "Create a new producer. Give each running instance a transactional id of its own.",
    ),
    ErrorCode.TRANSACTION_ABORTABLE: Meaning(
        "A batch or an offset is not part of an open transaction of its producer.",
        "Abort the transaction, and repeat it.",
    ),
    ErrorCode.KAFKA_STORAGE_ERROR: Meaning(
        "The disk is nearly full (`log.dirs.free.bytes.min`), the replica on this broker is "
        "offline, a read took longer than `log.read.timeout.ms`, or a read from the object store "
        "failed.",
        "Free disk space; `quorate log dirs` and the broker's log name offline replicas.",
    ),
    ErrorCode.LOG_DIR_NOT_FOUND: Meaning(
        "AlterReplicaLogDirs names a directory that is not the broker's.",
        "A broker has one directory: leave `log_dirs` out of the reassignment, or write `any`.",
    ),
    ErrorCode.REPLICA_NOT_AVAILABLE: Meaning(
        "AlterReplicaLogDirs names a partition of which this broker has no replica yet.", _CLIENT
    ),
    ErrorCode.DELEGATION_TOKEN_AUTH_DISABLED: Meaning(
        "There are no delegation tokens.", "Use SCRAM, or tokens of OAUTHBEARER."
    ),
    ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED: Meaning(
        "A client without authentication asks about delegation tokens.", "There are none anyway."
    ),
    ErrorCode.CONTROLLER_ID_NOT_REGISTERED: Meaning(
        "The response to UnregisterController: voters are registered only as brokers.",
        "Use `quorate cluster voters remove`, and `quorate broker remove`.",
    ),
    ErrorCode.NON_EMPTY_GROUP: Meaning(
        "The group cannot be deleted, nor its offsets, because it has members.",
        "Stop them first.",
    ),
    ErrorCode.GROUP_ID_NOT_FOUND: Meaning(
        "The group does not exist, or is of another type than the request is for.",
        "List the groups to find the right id.",
    ),
    ErrorCode.FETCH_SESSION_ID_NOT_FOUND: Meaning(
        "The fetch session does not exist: the broker was restarted, or needed space for others.",
        _CLIENT,
    ),
    ErrorCode.INVALID_FETCH_SESSION_EPOCH: Meaning(
        "The request is not the next one of its fetch session.", _CLIENT
    ),
    ErrorCode.FETCH_SESSION_TOPIC_ID_ERROR: Meaning(
        "A fetch session has topics by name, and the request has them by id, or the reverse.",
        _CLIENT,
    ),
    ErrorCode.LISTENER_NOT_FOUND: Meaning(
        "The partition's leader has no listener with the name of the client's listener.",
        "Use the same listener names in `advertised.listeners` of every broker.",
    ),
    ErrorCode.TOPIC_DELETION_DISABLED: Meaning(
        "This broker's `delete.topic.enable` is false.",
        "Change the setting, or delete the topic through a broker that allows it.",
    ),
    ErrorCode.FENCED_LEADER_EPOCH: Meaning(
        "The client's leader epoch is older than the partition's.",
        _CLIENT,
    ),
    ErrorCode.UNKNOWN_LEADER_EPOCH: Meaning(
        "The client's leader epoch is newer than the one this broker knows.",
        _CLIENT,
    ),
    ErrorCode.UNSUPPORTED_COMPRESSION_TYPE: Meaning(
        "A batch is compressed with an unknown codec, or with zstd in Produce before version 7.",
        _BUG_OF_CLIENT,
    ),
    ErrorCode.MEMBER_ID_REQUIRED: Meaning(
        "The first response to a new member: it must join again with the id in the response.",
        _CLIENT,
    ),
    ErrorCode.PREFERRED_LEADER_NOT_AVAILABLE: Meaning(
        "The preferred replica is down, offline or too far behind.",
        "The message says which. Retry when it has caught up.",
    ),
    ErrorCode.GROUP_MAX_SIZE_REACHED: Meaning(
        "The group has `group.max.size`, `group.consumer.max.size`, `group.share.max.size` or "
        "`group.streams.max.size` members, or the metadata of all members of all groups is larger "
        "than 256 MiB.",
        "Use fewer members, or raise the setting.",
    ),
    ErrorCode.FENCED_MEMBER_EPOCH: Meaning(
        "The member of a consumer group has missed a change of the group.", _AGAIN
    ),
    ErrorCode.STALE_MEMBER_EPOCH: Meaning(
        "Offsets are committed or fetched with the member's former epoch.",
        "Nothing: clients try again with the new one.",
    ),
    ErrorCode.UNRELEASED_INSTANCE_ID: Meaning(
        "Another member of the consumer group has the same `group.instance.id`, or it was killed "
        "and its session has not ended.",
        "Use a different one for each member, or wait for `group.consumer.session.timeout.ms`.",
    ),
    ErrorCode.UNSUPPORTED_ASSIGNOR: Meaning(
        "`group.remote.assignor` is not one of `group.consumer.assignors`.",
        "Choose another one.",
    ),
    ErrorCode.INVALID_REGULAR_EXPRESSION: Meaning(
        "A regular expression is not valid in RE2, or takes too long.",
        "The message says which.",
    ),
    ErrorCode.FENCED_INSTANCE_ID: Meaning(
        "Another member uses the same `group.instance.id`.",
        "Use a different one for each member.",
    ),
    ErrorCode.ELIGIBLE_LEADERS_NOT_AVAILABLE: Meaning(
        "ElectLeaders asks for an unclean election of a partition without a leader, which is "
        "always refused.",
        "Restart a majority of the replicas, or read [recovery.md](../operate/recovery.md).",
    ),
    ErrorCode.ELECTION_NOT_NEEDED: Meaning(
        "The preferred replica leads already; for an unclean election, any replica does.",
        "Nothing.",
    ),
    ErrorCode.DUPLICATE_VOTER: Meaning(
        "The broker already votes in the metadata quorum.", "Nothing."
    ),
    ErrorCode.VOTER_NOT_FOUND: Meaning(
        "The broker has no vote in the metadata quorum, or another directory than the given one.",
        "`quorate cluster quorum` shows the voters.",
    ),
    ErrorCode.BROKER_ID_NOT_REGISTERED: Meaning(
        "UnregisterBroker names a broker that is not registered.",
        "`quorate cluster status` shows the brokers.",
    ),
    ErrorCode.INCONSISTENT_CLUSTER_ID: Meaning(
        "AddRaftVoter or RemoveRaftVoter names another cluster.",
        "Check the cluster's id and the broker's address.",
    ),
    ErrorCode.INVALID_UPDATE_VERSION: Meaning(
        "UpdateFeatures would lower `quorate.version`, or change another feature.",
        "Only raise `quorate.version`.",
    ),
    ErrorCode.NO_REASSIGNMENT_IN_PROGRESS: Meaning(
        "There is no reassignment of the partition to cancel.", "Nothing."
    ),
    ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC: Meaning(
        "The offsets cannot be deleted: members of the group are subscribed to the topic.",
        "Stop those members first.",
    ),
    ErrorCode.INVALID_RECORD: Meaning(
        "A record for a compacted topic has no key, or a record for a topic that checks schemas "
        "lacks the id of a schema of its subject. Or a delay exceeds `delay.max.ms`. Or a batch "
        "is inconsistent or cut off.",
        "Give every record a key, or change the topic's `cleanup.policy`. Register the schema, and "
        "use its serializer. Anything else is a bug in the client.",
    ),
    ErrorCode.RESOURCE_NOT_FOUND: Meaning(
        "There is no such user, or it has no credential for the mechanism.",
        "`quorate user list` lists them.",
    ),
    ErrorCode.DUPLICATE_RESOURCE: Meaning(
        "A request lists a user or a mechanism twice.", _BUG_OF_CLIENT
    ),
    ErrorCode.UNACCEPTABLE_CREDENTIAL: Meaning(
        "A SCRAM credential with an invalid name, salt or number of iterations.",
        "The message says what is allowed.",
    ),
    ErrorCode.UNKNOWN_TOPIC_ID: Meaning(
        "No topic has this id: it was deleted, and perhaps created again.",
        _CLIENT,
    ),
    ErrorCode.THROTTLING_QUOTA_EXCEEDED: Meaning(
        "The client has created and deleted more partitions than its quota allows "
        "(`controller_mutation_rate`).",
        "Try again after the time in the response; Kafka's own clients do. `quorate quota list` "
        "shows the quota.",
    ),
    ErrorCode.OFFSET_NOT_AVAILABLE: Meaning(
        "A consumer reads from the follower in its rack, which does not have the offset yet; or "
        "the look-ups by time of one request took 20 seconds.",
        _CLIENT,
    ),
    ErrorCode.MISMATCHED_ENDPOINT_TYPE: Meaning(
        "DescribeCluster asks a broker for controllers.",
        "Use `bootstrap.servers`, not `bootstrap.controllers`.",
    ),
    ErrorCode.UNSUPPORTED_ENDPOINT_TYPE: Meaning(
        "DescribeCluster asks for neither brokers nor controllers.",
        _BUG_OF_CLIENT,
    ),
    ErrorCode.INVALID_RECORD_STATE: Meaning(
        "A member of a share group acknowledges a record that it has no lock on: the lock has "
        "expired, or the partition has a new leader.",
        "Nothing: the record is delivered again. If it happens often, "
        "`group.share.record.lock.duration.ms` is shorter than the processing takes.",
    ),
    ErrorCode.SHARE_SESSION_NOT_FOUND: Meaning(
        "The member of a share group has no session on this broker: its connection broke, or the "
        "broker was restarted.",
        _CLIENT,
    ),
    ErrorCode.INVALID_SHARE_SESSION_EPOCH: Meaning(
        "A request of a member of a share group is repeated, or one before it is missing.",
        _CLIENT,
    ),
    ErrorCode.SHARE_SESSION_LIMIT_REACHED: Meaning(
        "Too many members of share groups read from this broker.",
        "Raise `group.share.max.share.sessions`, or spread the partitions over more brokers.",
    ),
    ErrorCode.STREAMS_INVALID_TOPOLOGY: Meaning(
        "The topology of a Kafka Streams application names impossible topics, or the number of "
        "partitions of an internal topic does not follow from it.",
        "The text says what is wrong. Change the application.",
    ),
    ErrorCode.REBOOTSTRAP_REQUIRED: Meaning(
        "ApiVersions names another broker or cluster than this one: an address has "
        "been reassigned.",
        "Nothing: clients start over with `bootstrap.servers`.",
    ),
}

BETWEEN_BROKERS = frozenset(
    {
        ErrorCode.DUPLICATE_BROKER_REGISTRATION,
        ErrorCode.FENCED_STATE_EPOCH,
        ErrorCode.INVALID_REGISTRATION,
        ErrorCode.STALE_BROKER_EPOCH,
    }
)
"""Brokers return these to each other; clients never see them."""
TRANSLATED = frozenset(
    {ErrorCode.INVALID_FETCH_SIZE, ErrorCode.NETWORK_EXCEPTION, ErrorCode.RECORD_LIST_TOO_LARGE}
)
"""Named only where a coordinator's code is translated into another, or closes the connection."""
