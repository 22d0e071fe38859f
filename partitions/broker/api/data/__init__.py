"""The APIs that write and read the records of partitions.

- `produce` validates each batch and appends it. It uses `record_checks`, `deferred_batches`,
  `schema_checks`, `recompression`, `transactional_batches`, `refused_batches` and
  `unknown_producers`.
- `fetch` resolves a request once (`fetch_plan`, `fetch_target`, `fetch_sessions`), and waits if
  there are too few records (`fetch_wait`).
- `list_offsets` handles ListOffsets, OffsetForLeaderEpoch and DeleteRecords.
- `describe_producers` and `committed_sequence` report the state of idempotent producers.
- `import_batches` appends the batches of another log at their original offsets.
- `deliveries`, `delay_topic_rules` and `idle_delays` serve delay topics and their targets.
- `services` defines what these handlers may use of the broker.
"""
