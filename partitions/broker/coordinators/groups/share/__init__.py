"""Share groups (KIP-932), which use topics as queues: many members read one partition, and each
record is acknowledged individually.

At the group's coordinator:

- `group` has the members and their partitions, and `records` encodes them. Several members may read
  the same partition, so a member gets its new assignment at once.

At each partition's leader:

- `share_partition` decides which records are acquired by whom, and which are done. Its *window* is
  the range of offsets that one group has in flight in one partition.
- `leader` drives the windows and writes their state, and `reading` reads the log for them.
  `partial_batches` cuts a batch down to the acquired records.
- `idle_partitions` keeps the pauses between deliveries (`partitions.protocol.redelivery_backoff`)
  while a group has no members. `isolation` finds the record that crashes workers.
- `dead_letters` writes failed records to a dead-letter topic; `dead_letter_batch` encodes them.
- `traffic` counts records for the metrics, and `bounds` reports which limit blocks a group.

At the leaders of `__share_group_state`:

- `state_coordinator` stores the windows' durable state, encoded by `state_records`. Partition
  leaders reach it through `state_coordinators`.

Start reading at `share_partition`.
"""
