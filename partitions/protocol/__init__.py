"""What the broker and its clients must agree on.

Formats:

- `wire` encodes and decodes Kafka's messages, and `records` its record batches.
- `schemas` reads the schema registry's topic.
- `errors` has Kafka's error codes, and `internal_topics` the topics that brokers write.
- `health_causes` and `stop_risks` are what a broker reports to the commands.

Rules that brokers apply, and that clients predict:

- `log_config` has the limits of a log, `rolling` begins its segments, and `retention` deletes them.
- `redelivery_backoff` is a share group's pause between deliveries.
- `lag` is how far a group is behind, and `partition_masks` encodes sets of partitions.

Only `urls` uses the network: it fetches keys and tokens from identity providers.
"""
