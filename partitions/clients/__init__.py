"""The programs that reach a cluster through Kafka's protocol.

- `kafka` is our Kafka client, which the others and the tests use.
- `tools` is the library behind the commands, with admin operations and topics as tables.
- `copy` implements backup, restore and mirror.
- `registry` is the schema registry.
- `fixture` has the parts of `partitions.testbroker`.
"""
