"""Consumer groups: who reads which partitions, and how far.

There are several kinds, named as in Kafka by the protocol that their members speak:

- `classic`: members join together, and one of them assigns the partitions. All stop meanwhile.
- `consumer` (KIP-848): the broker assigns the partitions, and tells each member in its heartbeats.
  Members that a change does not concern go on.
- `streams` (KIP-1071): the same for the tasks of Kafka Streams.
- `share` (KIP-932): several members read the same partition.

The last three are built on `assigned`. All but share groups have committed `offsets`. Their
`records` are in `__consumer_offsets`, and a `coordinator` has the groups of one partition of this
topic in one table, behind the interface in `kinds`.
"""
