"""Every metric that a broker exports, with its name, labels and meaning.

A scrape writes these metrics and no others, and docs/reference/metrics.md is generated from this
table. Names are quorate's own. Where the usual Kafka exporters have a name for the same metric, it
is exported as an alias with the same rows, so that existing dashboards work.
"""

from __future__ import annotations

from types import MappingProxyType

from partitions.ops.disk_reads import DISK_READS
from partitions.ops.disk_writes import DISK_WRITES
from partitions.ops.group_metrics import GROUPS, SHARE_GROUPS
from partitions.ops.stored_data import STORED_DATA
from partitions.ops.tiering import TIERS
from raftlog.metrics.metric import PARTITION as _PARTITION
from raftlog.metrics.metric import Metric, MetricKind, Section
from raftlog.metrics.metric import alias as _alias
from raftlog.metrics.process import PROCESS

KAFKA_QUOTAS = {
    "produce": "producer_byte_rate",
    "fetch": "consumer_byte_rate",
    "request": "request_percentage",
    "controllermutation": "controller_mutation_rate",
}
"""This maps the name in each of Kafka's throttle-time metrics to the quota that it reports."""
THROTTLES_MAX = 100
"""A scrape lists at most this many throttled clients: those with the longest waits."""

_C, _G, _H = MetricKind.COUNTER, MetricKind.GAUGE, MetricKind.HISTOGRAM

_REQUESTS = Metric(
    "quorate_requests_total", _C, ("api",), "Requests received, including those without a response."
)
_ERRORS = Metric(
    "quorate_request_errors_total",
    _C,
    ("api", "error"),
    "Error codes in responses, by Kafka's name; one response may hold several.",
)
_SESSIONS = Metric("quorate_fetch_sessions", _G, (), "Fetch sessions of consumers.")
_IN_SESSIONS = Metric("quorate_fetch_session_partitions", _G, (), "Partitions in fetch sessions.")
_SHARE_SESSIONS = Metric(
    "quorate_share_sessions", _G, (), "Members of share groups that read from this broker."
)
_SHARED = Metric(
    "quorate_share_partitions",
    _G,
    (),
    "Partitions that this broker leads and share groups read, once for each group.",
)
_DEAD_LETTERS = Metric(
    "quorate_dead_letters_total",
    _C,
    (),
    "Dead letters of share groups that this broker has written.",
)
_DEAD_LETTER_ERRORS = Metric(
    "quorate_dead_letter_errors_total",
    _C,
    (),
    "Batches of dead letters that could not be written. They are retried.",
)

_THROTTLES = Metric(
    "quorate_client_throttle_seconds",
    _G,
    ("quota", "user", "client_id"),
    "How long a client that is over its quota still has to wait. A label is missing if all users "
    f"or client ids share the quota. Only the {THROTTLES_MAX} longest waits are listed.",
)

REQUESTS = Section(
    "Requests and connections",
    (
        _REQUESTS,
        _ERRORS,
        Metric(
            "quorate_request_duration_seconds",
            _H,
            ("api",),
            "Time from a request's last byte until its response is ready, including commits and "
            "long polls.",
        ),
        Metric(
            "quorate_request_bytes_total", _C, ("api",), "Bytes of requests, without size prefixes."
        ),
        Metric(
            "quorate_response_bytes_total", _C, ("api",), "Bytes of responses, with size prefixes."
        ),
        Metric(
            "quorate_throttled_requests_total",
            _C,
            ("api",),
            "Requests after which a client had to wait because it was over its quota.",
        ),
        Metric(
            "quorate_throttle_seconds_total",
            _C,
            ("api",),
            "Total time for which clients had to wait because they were over their quotas.",
        ),
        _THROTTLES,
        Metric("quorate_connections", _G, (), "Open client connections."),
        Metric("quorate_connections_accepted_total", _C, (), "Client connections accepted."),
        Metric(
            "quorate_connections_refused_total",
            _C,
            ("reason",),
            "`limit`: clients above max.connections or a similar limit. `tls`: clients whose "
            "handshake or certificate was refused. `peer`: failed handshakes on the peer port.",
        ),
        Metric(
            "quorate_logins_failed_total",
            _C,
            ("listener",),
            "SASL authentications that failed. The audit log has their users and addresses, at a "
            "limited rate.",
        ),
        Metric(
            "quorate_certificate_expiry_timestamp_seconds",
            _G,
            ("listener",),
            "The earliest expiry in the certificate chain of a port with TLS, in seconds since "
            "1970. It changes when renewed files are in use.",
        ),
        Metric(
            "quorate_truststore_expiry_timestamp_seconds",
            _G,
            ("listener",),
            "The earliest expiry among the certificates that the port trusts.",
        ),
        Metric("quorate_requests_in_flight", _G, (), "Requests being processed."),
        Metric(
            "quorate_request_budget_used_bytes",
            _G,
            (),
            "Bytes of requests that are incomplete or unanswered. queued.max.request.bytes limits "
            "them.",
        ),
        Metric(
            "quorate_request_budget_waiting_connections",
            _G,
            (),
            "Connections that are paused because their next request does not fit into "
            "queued.max.request.bytes.",
        ),
        Metric("quorate_response_budget_used_bytes", _G, (), "Bytes of responses not yet sent."),
        Metric(
            "quorate_response_budget_limit_bytes",
            _G,
            (),
            "Limit on the bytes of responses not yet sent.",
        ),
        _SESSIONS,
        _IN_SESSIONS,
        _SHARE_SESSIONS,
        _SHARED,
        _DEAD_LETTERS,
        _DEAD_LETTER_ERRORS,
        Metric(
            "quorate_dead_letters_stuck_seconds",
            _G,
            (),
            "How long this broker has been unable to write the dead letters of a share group, or "
            "0.",
        ),
        Metric(
            "quorate_dead_letters_waiting",
            _G,
            (),
            "Records that failed in a share group, and whose dead letters are not written yet. If "
            "it stays above 0, the broker's log says why.",
        ),
        Metric(
            "quorate_delay_waiting_records",
            _G,
            ("topic",),
            "Records that wait in the partitions of a delay topic that this broker leads.",
        ),
        Metric(
            "quorate_delay_overdue_records",
            _G,
            ("topic",),
            "Records in a delay topic that are still waiting although their delivery time has "
            "passed.",
        ),
        Metric(
            "quorate_delay_kept_records",
            _G,
            ("topic",),
            "Records of a delay topic that its target topic has refused, and that are kept until "
            "they are retried or dropped.",
        ),
        Metric(
            "quorate_delay_delivered_records_total",
            _C,
            (),
            "Records that this broker has delivered from delay topics to their targets.",
        ),
        Metric(
            "quorate_delay_refused_records_total",
            _C,
            (),
            "Records of delay topics that their targets have refused.",
        ),
        _alias("kafka_network_requestmetrics_requests_total", _REQUESTS, ("request",)),
        _alias("kafka_network_requestmetrics_errors_total", _ERRORS, ("request", "error")),
        _alias("kafka_server_fetchsessioncache_numincrementalfetchsessions", _SESSIONS),
        _alias("kafka_server_fetchsessioncache_numincrementalfetchpartitionscached", _IN_SESSIONS),
        _alias("kafka_server_sharesessioncache_sharesessionscount", _SHARE_SESSIONS),
        _alias("kafka_server_sharegroupmetrics_deadletterqueuerecordcount_total", _DEAD_LETTERS),
        _alias(
            "kafka_server_sharegroupmetrics_deadletterqueuefailedproducerequests_total",
            _DEAD_LETTER_ERRORS,
        ),
        *[
            Metric(
                f"kafka_server_{kind}_throttle_time",
                _G,
                ("user", "client_id"),
                f"`{_THROTTLES.name}` in milliseconds, for the quota {quota}.",
            )
            for kind, quota in KAFKA_QUOTAS.items()
        ],
        Metric(
            "kafka_server_brokertopicmetrics_totalproducerequests_total",
            _C,
            (),
            "Produce requests.",
        ),
        Metric(
            "kafka_server_brokertopicmetrics_totalfetchrequests_total", _C, (), "Fetch requests."
        ),
        Metric(
            "kafka_server_brokertopicmetrics_failedproducerequests_total",
            _C,
            (),
            "Errors in Produce responses: one per refused partition.",
        ),
        Metric(
            "kafka_server_brokertopicmetrics_failedfetchrequests_total",
            _C,
            (),
            "Errors in Fetch responses: one per refused partition.",
        ),
    ),
)

TRAFFIC = Section(
    "Traffic of producers and consumers",
    (
        Metric(
            "quorate_batches_in_total",
            _C,
            (),
            "Batches appended to the partitions that this broker leads.",
        ),
        Metric(
            "quorate_messages_in_total",
            _C,
            (),
            "Records appended to the partitions that this broker leads.",
        ),
        Metric(
            "quorate_batch_bytes_in_total",
            _C,
            (),
            "Bytes of batches appended to the partitions that this broker leads, as stored.",
        ),
        Metric("quorate_reads_total", _C, (), "Partition reads that returned records."),
        Metric(
            "quorate_batch_bytes_out_total",
            _C,
            (),
            "Bytes of batches read for consumers, and for the broker's coordinators, schema checks "
            "and dead letters.",
        ),
        Metric("quorate_topic_batches_in_total", _C, ("topic",), "Batches appended, by topic."),
        Metric("quorate_topic_messages_in_total", _C, ("topic",), "Records appended, by topic."),
        Metric(
            "quorate_topic_batch_bytes_in_total",
            _C,
            ("topic",),
            "Bytes of batches appended, by topic.",
        ),
        Metric(
            "quorate_topic_reads_total",
            _C,
            ("topic",),
            "Partition reads that returned records, by topic.",
        ),
        Metric(
            "quorate_topic_batch_bytes_out_total",
            _C,
            ("topic",),
            "Bytes of batches read, by topic.",
        ),
        Metric(
            "kafka_server_brokertopicmetrics_messagesin_total",
            _C,
            ("topic",),
            "Messages appended, by topic; the row without a label is the total.",
        ),
        Metric(
            "kafka_server_brokertopicmetrics_bytesin_total",
            _C,
            ("topic",),
            "Bytes of batches appended, by topic and in total.",
        ),
        Metric(
            "kafka_server_brokertopicmetrics_bytesout_total",
            _C,
            ("topic",),
            "Bytes of batches read, by topic and in total.",
        ),
    ),
)

_COPIES = Metric("quorate_partitions", _G, (), "Partition replicas on this broker.")
_LEADERS = Metric("quorate_partitions_led", _G, (), "Partitions that this broker leads.")
_UNDER_REPLICATED = Metric(
    "quorate_partitions_under_replicated",
    _G,
    (),
    "Partitions led here with an assigned replica that is not in sync: it is disconnected, "
    "offline or shutting down, its disk stores nothing, or it lacks records that were committed "
    "2 s ago.",
)
_UNDER_MIN_ISR = Metric(
    "quorate_partitions_under_min_isr",
    _G,
    (),
    "Partitions led here with fewer replicas in sync than min.insync.replicas.",
)
_REASSIGNING = Metric(
    "quorate_partitions_reassigning", _G, (), "Partitions led here that move to other brokers."
)
_FILLED_IN = Metric(
    "quorate_reassignment_bytes_in_total",
    _C,
    (),
    "Bytes received for new replicas, before they are in sync.",
)
_FILLED_OUT = Metric(
    "quorate_reassignment_bytes_out_total", _C, (), "Bytes sent to new replicas on other brokers."
)
_OFFLINE = Metric("quorate_replicas_offline", _G, (), "Replicas on this broker that are offline.")
_START = Metric(
    "quorate_partition_log_start_offset", _G, _PARTITION, "First offset that is not deleted."
)
_END = Metric(
    "quorate_partition_log_end_offset",
    _G,
    _PARTITION,
    "Next offset to be assigned, on this replica.",
)
_SIZE = Metric("quorate_partition_size_bytes", _G, _PARTITION, "Bytes of batches, on this replica.")

_UNSTABLE = Metric(
    "quorate_partition_last_stable_offset_lag",
    _G,
    _PARTITION,
    "High watermark minus last stable offset: what consumers with read_committed cannot "
    "read yet. If it only grows, a transaction is stuck: `quorate txn list` shows it.",
)

PARTITIONS = Section(
    "Partitions",
    (
        _COPIES,
        Metric("quorate_partitions_size_bytes", _G, (), "Bytes of batches in all replicas here."),
        _LEADERS,
        _UNDER_REPLICATED,
        _UNDER_MIN_ISR,
        _REASSIGNING,
        _FILLED_IN,
        _FILLED_OUT,
        _OFFLINE,
        Metric("quorate_partition_leader", _G, _PARTITION, "1 where this broker leads, else 0."),
        Metric(
            "quorate_partition_leader_epoch",
            _G,
            _PARTITION,
            "The leader epoch, which is the Raft term, as known to this replica.",
        ),
        Metric(
            "quorate_partition_high_watermark",
            _G,
            _PARTITION,
            "End offset of the committed records, as known to this replica.",
        ),
        Metric(
            "quorate_partition_last_stable_offset",
            _G,
            _PARTITION,
            "Consumers with read_committed read up to here: the first record of the oldest open "
            "transaction, or the high watermark.",
        ),
        _UNSTABLE,
        _START,
        _END,
        _SIZE,
        Metric(
            "quorate_replica_lag_entries",
            _G,
            (*_PARTITION, "replica"),
            "For partitions led here: how many Raft entries (mostly batches) the follower on "
            "broker `replica` is not known to have stored durably.",
        ),
        Metric(
            "quorate_metrics_rows_left_out",
            _G,
            ("of",),
            "How many partitions, topics, groups, committed offsets and partitions of share "
            "groups have no series of their own, because there are too many. Totals still include "
            "them. Committed offsets only count for groups that have series. Groups whose ids "
            "have more than 255 characters count here too.",
        ),
        _alias("kafka_server_replicamanager_partitioncount", _COPIES),
        _alias("kafka_server_replicamanager_leadercount", _LEADERS),
        _alias("kafka_server_replicamanager_underreplicatedpartitions", _UNDER_REPLICATED),
        _alias("kafka_server_replicamanager_underminisrpartitioncount", _UNDER_MIN_ISR),
        _alias("kafka_server_replicamanager_reassigningpartitions", _REASSIGNING),
        _alias("kafka_server_replicamanager_offlinereplicacount", _OFFLINE),
        _alias("kafka_server_brokertopicmetrics_reassignmentbytesin_total", _FILLED_IN),
        _alias("kafka_server_brokertopicmetrics_reassignmentbytesout_total", _FILLED_OUT),
        _alias("kafka_cluster_partition_laststableoffsetlag", _UNSTABLE),
        _alias("kafka_log_log_logstartoffset", _START),
        _alias("kafka_log_log_logendoffset", _END),
        _alias("kafka_log_log_size", _SIZE),
        Metric(
            "kafka_topic_partition_current_offset",
            _G,
            _PARTITION,
            "The high watermark. Only a partition's leader exports the `kafka_topic_partition_*` "
            "metrics, so each partition appears once in the cluster.",
        ),
        Metric("kafka_topic_partition_oldest_offset", _G, _PARTITION, "The log start offset."),
        Metric("kafka_topic_partition_leader", _G, _PARTITION, "The leader's node id."),
        Metric(
            "kafka_topic_partition_leader_is_preferred",
            _G,
            _PARTITION,
            "1 if the leader is the first replica of the assignment.",
        ),
        Metric("kafka_topic_partition_replicas", _G, _PARTITION, "Assigned replicas."),
        Metric("kafka_topic_partition_in_sync_replica", _G, _PARTITION, "Replicas in sync."),
        Metric(
            "kafka_topic_partition_under_replicated_partition",
            _G,
            _PARTITION,
            "1 if fewer replicas are in sync than assigned.",
        ),
    ),
)

_LONGEST = Metric(
    "quorate_compaction_longest_seconds",
    _G,
    (),
    "Duration of the longest successful compaction since the broker's start.",
)
_UNCLEANABLE = Metric(
    "quorate_partitions_uncleanable",
    _G,
    (),
    "Partitions whose last compaction failed; it is tried again after ten minutes.",
)

COMPACTION = Section(
    "Compaction",
    (
        Metric("quorate_compactions_total", _C, (), "Compactions that succeeded here."),
        Metric("quorate_compactions_failed_total", _C, (), "Compactions that failed."),
        Metric(
            "quorate_compaction_read_bytes_total",
            _C,
            (),
            "Bytes that successful compactions have read. Data that was not compacted before is "
            "read twice.",
        ),
        Metric(
            "quorate_compaction_saved_bytes_total",
            _C,
            (),
            "Bytes that compactions have freed: the size of the replaced files minus that of the "
            "new ones.",
        ),
        _LONGEST,
        _UNCLEANABLE,
        Metric(
            "quorate_partition_uncleanable",
            _G,
            (*_PARTITION, "reason"),
            "1 for partitions whose last compaction failed, with the reason.",
        ),
        Metric(
            "quorate_partition_dirty_bytes",
            _G,
            _PARTITION,
            "Bytes that are eligible for compaction, and have never been compacted.",
        ),
        Metric(
            "quorate_partition_dirty_ratio",
            _G,
            _PARTITION,
            "Dirty bytes as a share of all bytes that can be compacted; above "
            "min.cleanable.dirty.ratio a compaction begins.",
        ),
        Metric(
            "quorate_partition_compacted_timestamp_seconds",
            _G,
            _PARTITION,
            "End of the last successful compaction since the broker's start, in seconds since "
            "1970; or 0.",
        ),
        Metric(
            "quorate_partition_compaction_seconds",
            _G,
            _PARTITION,
            "Duration of the last compaction.",
        ),
        Metric(
            "quorate_partition_compaction_request_timestamp_seconds",
            _G,
            _PARTITION,
            "The last compaction.requested.ms (`quorate topic compact`) that this replica has "
            "carried out, in seconds since 1970.",
        ),
        _alias("kafka_log_logcleaner_max_clean_time_secs", _LONGEST),
        _alias("kafka_log_logcleanermanager_uncleanable_partitions_count", _UNCLEANABLE),
        Metric(
            "kafka_log_logcleanermanager_uncleanable_bytes",
            _G,
            (),
            "Dirty bytes of the partitions whose last compaction failed.",
        ),
        Metric(
            "kafka_log_logcleanermanager_max_dirty_percent",
            _G,
            (),
            "The largest dirty ratio of a partition here, in percent.",
        ),
    ),
)

CONSENSUS = Section(
    "Raft and the write-ahead log",
    (
        Metric(
            "quorate_raft_groups",
            _G,
            (),
            "Raft groups here: one per replica, the metadata quorum, and the embedded store if "
            "this broker has a copy.",
        ),
        Metric("quorate_raft_groups_led", _G, (), "Raft groups led here."),
        Metric(
            "quorate_raft_groups_sleeping",
            _G,
            (),
            "Raft groups that hibernate: idle, without timers.",
        ),
        Metric("quorate_raft_elections_total", _C, (), "Elections started by groups here."),
        Metric(
            "quorate_raft_leaderships_total",
            _C,
            (),
            "Elections won by groups here; summed over all brokers, the leader changes.",
        ),
        Metric("quorate_raft_frames_received_total", _C, (), "Frames from other brokers."),
        Metric("quorate_raft_frames_sent_total", _C, (), "Frames to other brokers."),
        Metric(
            "quorate_engine_passes_total",
            _C,
            (),
            "Iterations of the event loop in which the Raft engine ran.",
        ),
        Metric(
            "quorate_event_loop_pause_seconds",
            _H,
            (),
            "Pauses in which the event loop did not poll for input, because it was busy, waited "
            "for the disk, got no CPU, or was frozen. They are counted from when the broker began "
            "to serve clients, and only from 1 ms up.",
        ),
        Metric(
            "quorate_event_loop_pause_max_seconds",
            _G,
            ("window",),
            "The longest pause in the last `5s` and `1m`.",
        ),
        Metric(
            "quorate_event_loop_pause_cpu_max_seconds",
            _G,
            ("window",),
            "The most CPU time that the event loop used in one pause. If it is much less than the "
            "longest pause, the loop was waiting for a core, the disk or another thread.",
        ),
        Metric(
            "quorate_wal_sync_seconds", _H, (), "Duration of each fdatasync of the write-ahead log."
        ),
        Metric(
            "quorate_wal_rounds_total",
            _C,
            (),
            "Group commits (batched writes) of the write-ahead log; several may share a sync.",
        ),
        Metric(
            "quorate_wal_rounds_synced_in_place_total",
            _C,
            (),
            "Small syncs of the write-ahead log that ran on the event loop, not on the storage "
            "thread.",
        ),
        Metric("quorate_wal_written_bytes_total", _C, (), "Bytes written to the write-ahead log."),
        Metric(
            "quorate_wal_referenced_bytes_total",
            _C,
            (),
            "Bytes of large batches that were written only to their partitions' segments, and not "
            "copied into the write-ahead log.",
        ),
        Metric(
            "quorate_wal_unsynced_bytes",
            _G,
            (),
            "Bytes written to the write-ahead log that are not durable yet.",
        ),
        Metric("quorate_wal_parts", _G, (), "Segments of the write-ahead log, without spares."),
        Metric(
            "quorate_wal_parts_bytes",
            _G,
            (),
            "Size of the write-ahead log's segments, including the spare files.",
        ),
        Metric(
            "quorate_wal_limit_bytes",
            _G,
            (),
            "Limit on the size of the write-ahead log: see `wal.max.bytes`.",
        ),
        Metric(
            "quorate_wal_spares",
            _G,
            (),
            "Spare files that are preallocated for the next segments of the write-ahead log.",
        ),
        Metric(
            "quorate_wal_rolls_total",
            _C,
            (),
            "Times that the write-ahead log has rolled to a new segment.",
        ),
        Metric(
            "quorate_wal_rolls_without_spare_total",
            _C,
            (),
            "Segments of the write-ahead log that were started without a preallocated spare file. "
            "Their syncs take longer.",
        ),
    ),
)

_ACTIVE = Metric("quorate_controller_active", _G, (), "1 on the active controller.")
_BROKERS = Metric("quorate_brokers_active", _G, (), "Registered brokers that are not fenced.")
_FENCED = Metric("quorate_brokers_fenced", _G, (), "Registered brokers that are fenced.")
_TOPICS = Metric("quorate_cluster_topics", _G, (), "Topics of the cluster.")
_PARTITIONS = Metric("quorate_cluster_partitions", _G, (), "Partitions of the cluster.")
_LEADERLESS = Metric(
    "quorate_cluster_partitions_offline",
    _G,
    (),
    "Partitions without an active leader, as known to the controller; 0 on the other brokers.",
)

CLUSTER = Section(
    "Cluster and metadata",
    (
        _ACTIVE,
        _BROKERS,
        _FENCED,
        _TOPICS,
        _PARTITIONS,
        _LEADERLESS,
        Metric("quorate_metadata_applied_index", _G, (), "Last metadata entry applied here."),
        Metric("quorate_metadata_last_index", _G, (), "Last entry of this broker's metadata log."),
        Metric("quorate_metadata_term", _G, (), "The metadata quorum's term."),
        Metric("quorate_metadata_controller", _G, (), "The controller's node id; -1 if unknown."),
        Metric(
            "quorate_health_warnings",
            _G,
            ("cause",),
            "Warnings that this broker reports to `quorate cluster status`, by cause; the "
            "troubleshooting page explains each cause. majority_in_one_rack is reported by the "
            "controller, and counts partitions and the metadata quorum.",
        ),
        Metric("quorate_ready", _G, (), "1 while /readyz returns 200."),
        Metric(
            "quorate_disk_nearly_full",
            _G,
            (),
            "1 while writes are refused because the disk is nearly full.",
        ),
        Metric(
            "quorate_disk_size_bytes",
            _G,
            (),
            "Size of the file system of log.dirs. If there are several, it is the one with the "
            "least free space.",
        ),
        Metric(
            "quorate_disk_free_bytes",
            _G,
            (),
            "Free space on the file system of log.dirs. If there are several, it is the least.",
        ),
        Metric(
            "quorate_disk_free_min_bytes",
            _G,
            (),
            "log.dirs.free.bytes.min: with less free space, writes are refused.",
        ),
        _alias("kafka_controller_kafkacontroller_activecontrollercount", _ACTIVE),
        _alias("kafka_controller_kafkacontroller_activebrokercount", _BROKERS),
        _alias("kafka_controller_kafkacontroller_fencedbrokercount", _FENCED),
        _alias("kafka_controller_kafkacontroller_globaltopiccount", _TOPICS),
        _alias("kafka_controller_kafkacontroller_globalpartitioncount", _PARTITIONS),
        _alias("kafka_controller_kafkacontroller_offlinepartitionscount", _LEADERLESS),
        _alias("kafka_brokers", _BROKERS),
    ),
)

TRANSACTIONS = Section(
    "Transactions",
    (
        Metric(
            "quorate_transactions",
            _G,
            ("state",),
            "Transactional ids that this broker coordinates, by state. Ongoing: with an open "
            "transaction. PrepareCommit and PrepareAbort: decided, but not all markers are "
            "written yet.",
        ),
        Metric(
            "quorate_transactions_timed_out_total",
            _C,
            (),
            "Transactions aborted because they were open for longer than the producer's "
            "transaction.timeout.ms.",
        ),
        Metric(
            "quorate_transaction_markers_missing",
            _G,
            (),
            "Commit and abort markers of decided transactions that are not written yet. If it "
            "stays above 0 without new transactions, a partition has no leader, or fewer "
            "connected replicas than min.insync.replicas.",
        ),
    ),
)

FAULTS = Section(
    "Faults",
    (
        Metric(
            "quorate_contained_exceptions_total",
            _C,
            ("place",),
            "Unexpected exceptions that aborted a request, a connection or one run of a periodic "
            "task (`duty NAME`). Each is a bug; the log has the traceback of the first one.",
        ),
    ),
)

WORKER_UP = Metric(
    "quorate_worker_up", _G, ("broker",), "1 if this scrape includes the broker's metrics, else 0."
)
WORKER_STARTS = Metric(
    "quorate_worker_starts_total",
    _C,
    ("broker",),
    "How often the broker's process was started. Above 1, it has exited or hung, and was "
    "restarted.",
)
WORKERS = Section("Several brokers on one machine", (WORKER_UP, WORKER_STARTS))
"""With the setting `broker.workers`, a supervisor process runs several brokers on one machine. That
process exports these metrics; the brokers do not."""

SECTIONS = (
    REQUESTS,
    TRAFFIC,
    PARTITIONS,
    COMPACTION,
    STORED_DATA,
    TIERS,
    DISK_READS,
    DISK_WRITES,
    GROUPS,
    SHARE_GROUPS,
    TRANSACTIONS,
    CONSENSUS,
    CLUSTER,
    FAULTS,
    PROCESS,
)
METRICS = MappingProxyType({m.name: m for section in SECTIONS for m in section.metrics})
"""This maps the name of every broker metric to its definition, in the order in which the reference
documentation lists them."""
