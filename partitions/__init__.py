"""The broker: Kafka's protocol and storage over Raft groups. Also its clients and tools.

The broker, from the client inwards:

- `wire`: Kafka's messages as bytes; `records`: record batches; both pure.
- `server`: a connection without its socket (`session`), and the trio host of a broker (`host`).
- `broker`: the assembled broker without its process; `ops`: its metrics and readiness.
- `api`: Kafka's APIs; a handler is a function that answers or returns a `Pending`.
- `coordinators`: groups and transactions; `delays`: delayed records; `tiering`: tiered storage.
- `replicas`: a partition's Raft group in Kafka's words (leader epoch, high watermark, acks).
- `storage`: a partition's log in Kafka's on-disk layout, written by its group.
- `object_stores`: S3, GCS, Azure and folders, for tiered storage and for backups.
- `security`: principals and authorization.

Beside the broker:

- `client`: the Kafka client of commands and tests.
- `tools`: the library behind the commands, with admin operations and topics as tables.
- `copy`: backup, restore and mirror; `registry`: the schema registry.
- `recover`: repairs of the data directory of a stopped broker.
- `testing`: simulations of whole brokers.

Rules: handlers are synchronous and reach the rest through the `services` of their family; a
batch is never decoded between the socket and the disk; a pending answer has a deadline; only
`server.host`, `client.trio_sockets` and the real object stores know trio.

Start with `broker.broker.Broker`, then follow a Produce: `server.session`,
`api.data.produce`, `replicas.replica`.
"""
