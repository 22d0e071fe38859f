"""Admin operations on a cluster, over the Kafka protocol.

`connecting` gives an operation its client (`partitions.clients.kafka`), and with `error_codes`
turns the client's errors into subclasses of `Failed`. Operations are coroutines that take this
client, so they also run in simulation. They are grouped by subject:

- Topics: `topics`, `topic_partitions`, `growth`, `configs`, `compaction`, `refused_records`,
  `subjects`, `two_replicas`, `open_transactions`, `retention`, `delays` (delay topics), and the
  folder `tiering`.
- Groups: `groups`, `group_rows`, `share_counts`, and the folder `queues`.
- Brokers: `brokers`, `broker_metrics`, `log_dirs`, `loggers`, `draining`, and the folder
  `reassignments`.
- The cluster: `cluster_description`, `quorum`, `voters`, `redundancy` and `store`. `broker_views`
  queries every broker, and `health` evaluates the responses.
"""
