"""The APIs of streams groups, which manage the members and tasks of Kafka Streams applications.

`heartbeat` and `describe` translate between Kafka's messages and
`partitions.broker.coordinators.groups.streams`, which decides. `internal_topics` creates the topics
that an application needs, and `services` defines what the handlers may use of the broker. Offsets
are committed as in consumer groups (`partitions.broker.api.consumer_groups`).
"""
