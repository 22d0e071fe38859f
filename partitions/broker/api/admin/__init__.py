"""The APIs that administration tools use: topics, settings, elections, disks and the quorum.

The controller decides on changes, and any broker forwards them to it
(`partitions.broker.api.framework.controller_calls`). Descriptions come from this broker's copy of
the metadata, except for its disk and its loggers, which only the broker itself knows.

- Topics: `topics`, `compaction`, `reassignments`, `elect_leaders`.
- Settings: `describe_configs`, `alter_configs`, `list_config_resources`, `loggers`.
- Disks: `describe_log_dirs`, `alter_replica_log_dirs`.
- The cluster: `describe_quorum`, `store_quorum`, `redundancy`, `members`, `update_features`,
  `pending_operations`, `health`, `clients`.
- Tiered storage: `tiering`.
- What retention keeps: `queues`, `retention`.
- The age of groups' lag: `record_ages`.
- Delay topics: the folder `delays`, and `new_delay_topics`.
- Shared by these handlers: `services`, `hidden_topics`, `reports`.
"""
