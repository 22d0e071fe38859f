"""Assembles a broker from its components. It has no sockets, threads or clock of its own.

`partitions.broker.server.host` runs it on trio, and `partitions.testing` on virtual time.

- `broker` builds the components, each from those before it: the engine, the metadata, the
  `control_plane`, the replicas, and the `services` of request handlers.
- At a start, `directory` checks the data directory, `metadata_keeper` opens the metadata log, and
  `rewound` empties a replica that was ahead of a restored cluster. `level_marker` records the
  feature level on disk. `first_election` spares a new cluster the wait for an election timeout.
- `component_settings`, `group_settings`, `sasl_rules` and `descriptor_budget` turn settings into
  what the components need.
- `controller_access` forwards requests to the controller, and `schema_lookup` finds the schemas
  against which records are validated.
- `log_cleaning` schedules retention, compaction and tiering. `log_scrubbing` looks for damaged
  data, and `table_upkeep` repairs indexes.
- `object_store` guards the access to tiered storage, and `object_store_proofs` helps to prove that
  all brokers share one object store.
- `store`, `store_members` and `store_root` run the embedded key-value store.
- `operations` feeds metrics and health checks, `stop_permission` answers `/can-stop`, and
  `leadership_log` logs changes of leaders.
- `protected` and `watchdog` end the process when its state can no longer be trusted.
"""
