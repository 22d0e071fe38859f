"""Groups of Kafka Streams (KIP-1071): the broker assigns the application's tasks.

They are like consumer groups (`assigned`), with tasks in place of partitions. The first member
brings the application's `topology`. The broker creates the topics that it needs
(`internal_topics`), and shares its tasks among the members (`assignor`). A task is active on one
member, and may have standby copies in other processes: `tasks` says who may have what.

Start reading at `group`.
"""
