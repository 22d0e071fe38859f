"""A broker's replicas of partitions: members of Raft groups, presented in Kafka's terms.

One replica:

- `interface` is what request handlers see. `replica` implements it, and is also the application of
  the partition's Raft group.
- `admission` decides who may append, and `min_insync` enforces a `min.insync.replicas` above the
  majority.
- `producer_connections` recognizes delayed requests of transactional producers.
- `watchers` and `watermark_calls` notify waiters of changes. `traffic` counts bytes, and
  `tier_state` describes the state of tiered storage.

Creating and removing replicas:

- `manager` holds the replicas, and creates and removes them, using `creation` and `settings`.
  `postponement` decides which ones wait for the disk.
- `startup` recovers the replicas, using `directories` and `mount`. From then on, `assignments`
  keeps them in line with the metadata image.
- `offline` describes a replica whose log is corrupt, and `reopening` checks it again at a start.
- `reassignment` moves partitions to other brokers, within the limits of `catch_up`.

Moving leaderships:

- `preferred_leaders` returns leaderships after failures, and `draining` hands all of them over, as
  before a shutdown. Both work in batches, through `transfer_turns`.
- `leadership_transfers` moves single leaderships on request, and `new_term` gives one up.

Judging replicas:

- `reliability` decides whether a leader can rely on a replica, with the help of the brokers'
  notices (`draining.conditions`).
- `isr`, `redundancy` and all leadership transfers use that judgement.
- `broken_links` finds running brokers that are not connected to each other, and `breaking_links`
  those that have to reconnect again and again.

Disk space and periodic work:

- `full_disk` and `inodes` refuse writes before the disk is full. `disk_usage` and `disk_reports`
  report the usage to clients and to the controller.
- `retention` trims logs, and `partition_retention` describes its limits and holds.
- `compaction` schedules compactions, and `times` looks after timestamps. `arrival_clock` tells when
  records arrive, and `waiting_records` how long they have waited. `sweep` visits all replicas
  without blocking the event loop.

Three rules hold throughout. The Raft group alone decides what is committed, not a list of in-sync
replicas. A leader serves nothing before its no-op entry is committed. A peer's message never
creates a replica.
"""
