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
    "Batches of dead letters that could not be written. They are written again.",
)

_THROTTLES = Metric(
    "quorate_client_throttle_seconds",
    _G,
    ("quota", "user", "client_id"),
    "How long a client that is over its quota still has to wait. A label is missing if all share "
    f"the quota. Only the {THROTTLES_MAX} clients with the longest times.",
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
            "The time for which clients had to wait.",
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
            "Bytes of requests that are incomplete or unanswered, of queued.max.request.bytes.",
        ),
        Metric(
            "quorate_request_budget_waiting_connections",
            _G,
            (),
            "Connections that are paused because the budget has no space for their request.",
        ),
        Metric("quorate_response_budget_used_bytes", _G, (), "Bytes of responses not yet sent."),
        Metric("quorate_response_budget_limit_bytes", _G, (), "Limit of the bytes not yet sent."),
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
            "For how long this broker has failed to write the dead letters of some group, or 0.",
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
            "Waiting records whose delivery time has passed.",
        ),
        Metric(
            "quorate_delay_kept_records",
            _G,
            ("topic",),
            "Records that the target has refused, and that are kept until they are retried or "
            "dropped.",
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
        Metric("quorate_batches_in_total", _C, (), "Batches appended by leaders here."),
        Metric("quorate_messages_in_total", _C, (), "Messages in these batches."),
        Metric("quorate_batch_bytes_in_total", _C, (), "Bytes of these batches, as stored."),
        Metric("quorate_reads_total", _C, (), "Partition reads that returned records."),
        Metric(
            "quorate_batch_bytes_out_total",
            _C,
            (),
            "Bytes of batches read for consumers, and for the broker's coordinators, schema checks "
            "and dead letters.",
        ),
        Metric("quorate_topic_batches_in_total", _C, ("topic",), "Batches appended, by topic."),
        Metric("quorate_topic_messages_in_total", _C, ("topic",), "Messages appended."),
        Metric("quorate_topic_batch_bytes_in_total", _C, ("topic",), "Bytes appended."),
        Metric("quorate_topic_reads_total", _C, ("topic",), "Reads that returned records."),
        Metric("quorate_topic_batch_bytes_out_total", _C, ("topic",), "These bytes, by topic."),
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
    "High watermark less last stable offset: what consumers with read_committed cannot read yet. "
    "If it only grows, a transaction is stuck: `quorate txn list` shows it.",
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
            "Partitions led here: entries (mostly batches) that the broker `replica` is not "
            "known to have stored durably.",
        ),
        Metric(
            "quorate_metrics_rows_left_out",
            _G,
            ("of",),
            "Partitions, topics, groups, committed offsets (of the groups that have rows) and "
            "partitions of share groups without rows of their own, because there are too many. "
            "Metrics that are totals include them. Groups whose ids have more than 255 characters "
            "count here too.",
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
            "Partitions led here: the high watermark. This metric and the following ones are "
            "exported by the leader only, so each partition appears once in the cluster.",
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
            "Bytes that successful compactions have read. They read what is new twice.",
        ),
        Metric(
            "quorate_compaction_saved_bytes_total",
            _C,
            (),
            "Bytes of the files that compactions have replaced, less those of the new ones.",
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
            "Bytes of compacted topics that can be compacted, and never were.",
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
        Metric("quorate_engine_passes_total", _C, (), "Passes of the Raft engine over its work."),
        Metric(
            "quorate_event_loop_pause_seconds",
            _H,
            (),
            "Pauses in which the event loop did not look for input, counted from when the broker "
            "began to serve clients: the loop worked, waited for the disk, or got no processor. "
            "Those below 1 ms are not counted.",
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
            "The most processor time that the loop used in one pause. If it is much less than the "
            "longest pause, the loop waited: for a core, the disk or another thread.",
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
            "Small syncs that ran on the event loop, not on the storage thread.",
        ),
        Metric("quorate_wal_written_bytes_total", _C, (), "Bytes written to the write-ahead log."),
        Metric(
            "quorate_wal_referenced_bytes_total",
            _C,
            (),
            "Bytes of batches that were written only to their segments.",
        ),
        Metric("quorate_wal_unsynced_bytes", _G, (), "Bytes written that are not durable yet."),
        Metric("quorate_wal_parts", _G, (), "Segments of the write-ahead log, without spares."),
        Metric("quorate_wal_parts_bytes", _G, (), "Size of these files and the spares."),
        Metric("quorate_wal_limit_bytes", _G, (), "The bound of that size: see `wal.max.bytes`."),
        Metric("quorate_wal_spares", _G, (), "Preallocated spare files."),
        Metric("quorate_wal_rolls_total", _C, (), "Files started."),
        Metric(
            "quorate_wal_rolls_without_spare_total",
            _C,
            (),
            "Files started without a spare: their syncs take longer.",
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
            "What this broker finds for `quorate cluster status`, by the causes of the "
            "troubleshooting page. "
            "majority_in_one_rack counts partitions and the metadata quorum, on the controller.",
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
            "Size of the file system of log.dirs; of several, that with the least free space.",
        ),
        Metric("quorate_disk_free_bytes", _G, (), "Free space on that file system."),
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
            "Transactional ids that this broker coordinates. Ongoing: with an open transaction. "
            "PrepareCommit and PrepareAbort: decided, but not all partitions know it yet.",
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
            "Partitions that do not know the end of a decided transaction yet, summed over the "
            "transactions. If it stays above 0 without new transactions, a partition has no "
            "leader, or fewer connected replicas than min.insync.replicas.",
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
            "Unexpected exceptions that ended a request, a connection or one run of a periodic "
            "task (`duty NAME`). Each is a bug; the log has the traceback of the first one.",
        ),
    ),
)

WORKER_UP = Metric(
    "quorate_worker_up", _G, ("broker",), "Whether the broker is among the samples on this page."
)
WORKER_STARTS = Metric(
    "quorate_worker_starts_total",
    _C,
    ("broker",),
    "How often the broker's process was started. Above 1, it has ended or hung.",
)
WORKERS = Section("Several brokers on one machine", (WORKER_UP, WORKER_STARTS))
"""The supervisor process of `broker.workers` exports these metrics; the brokers do not."""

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
"""This maps the name of every broker metric to its definition, in the manual's order."""
