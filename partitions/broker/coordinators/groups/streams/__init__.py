"""Groups of Kafka Streams (KIP-1071), in which the broker assigns the application's tasks.

They are like consumer groups (`assigned`), with tasks in place of partitions. The first member
sends the application's `topology`. The broker creates the topics that the topology needs
(`internal_topics`), and distributes its tasks among the members (`assignor`). A task is active on
one member, and may have standby copies in other processes: `tasks` says who may have what.
`requests` has the heartbeats and their responses, and `records` the stored formats.

Start reading at `group`.
"""
