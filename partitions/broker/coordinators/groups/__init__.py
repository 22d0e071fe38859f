"""Coordinates groups of consumers: which member reads which partitions, and how far it has read.

Each kind of group has a folder, named as in Kafka by the protocol that its members speak:

- `classic`: all members stop and join together, and one of them assigns the partitions.
- `consumer` (KIP-848): the broker assigns the partitions, and tells each member in the responses to
  its heartbeats. Members that a change does not affect keep consuming.
- `streams` (KIP-1071): the broker assigns the tasks of Kafka Streams in the same way.
- `share` (KIP-932): several members read the same partition.
- `assigned`: the state machine on which the last three are built.

The modules serve all kinds:

- `coordinator` has the groups of one partition of `__consumer_offsets`, behind the interface in
  `kinds`. `coordinators` has all coordinators of a broker, and `member_memory` counts their memory.
- `records` encodes the records of `__consumer_offsets`, and `offsets` keeps the committed ones.
- `offset_deletion` deletes committed offsets, and `rewinds` corrects them after a forced recovery
  or a restore. Share groups commit no offsets.
- `starts` decides where a group starts without a commit, from `log_lengths` and `memberships`, and
  stores that as `start_records`.
- `idle_offsets` chooses the offsets that go when space is needed.
- `queue_retention` finds the records that retention must keep for queues. `queue_index` looks up
  their topics, and `unrecorded_queues` those of queues from before feature level 13.
- `share_topics` asks a share group's coordinator for its topics.
- `epochs` decides when a group's epoch starts again.
- `rebalances` logs why groups rebalance, and `settings` has the broker's settings for groups.
"""
