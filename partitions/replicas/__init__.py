"""The replicas of partitions on this broker: Raft groups behind Kafka's terms.

`interface` is the interface for request handlers. `replica.PartitionReplica` implements it, and is
also the application of the partition's Raft group. `manager.ReplicaManager` creates and removes
replicas to match the metadata image, and `reassignment` moves partitions to other brokers. `trim`
is the only control entry, `min_insync` enforces a `min.insync.replicas` above the majority,
`full_disk` refuses writes when the disk is nearly full, `offline` describes a replica whose log is
corrupt. `preferred_leaders` returns leaderships after failures, `draining` hands all of them over
before a shutdown; both in batches, by `transfer_turns`. Periodic work visits all replicas in a
`sweep`. `admission` says who may append, and `isr` which followers clients are shown as in sync.
That, `redundancy` and all transfers judge a replica by `reliability`, with the brokers'
`status_notices`.

Rules: the Raft group alone decides what is committed, not a list of in-sync replicas; nothing is
served before the leader's no-op is committed; a peer's message never creates a replica.
"""
