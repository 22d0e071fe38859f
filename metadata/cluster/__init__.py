"""The metadata of a Kafka cluster: records in a Raft log, the state that they build, and the
controller's decisions.

Every broker holds the whole metadata in memory as an immutable *image*, which the committed entries
of Raft group 0 update. Only the leader of that group, the controller, adds records. Bytes from disk
and peers are fully validated before use. Start reading at `records`, then `image`, then
`decisions`.

- `records` defines the records, and `codec` encodes them.
- `image` holds the state, and `machine` applies committed entries to it.
- `decisions` turns requests into records, with pure functions. `errors` has their refusals.
- `reconciling` plans work of many steps, such as decommissioning a broker.
- `feature_levels` says which formats a cluster may write, and `feature_range` which levels a
  broker supports.
- `leaders` tracks the partitions' leaders, which brokers exchange and never log.
- `live_settings` and `logged_settings` read dynamic settings, while running and at startup.
- `acls`, `scram_credentials`, `listed_users` and `racks` have rules that other packages share.

The folder `quorum` runs all this in a broker, as Raft group 0. `settings` has the table of all
settings, and turns files, environment and flags into values.
"""
