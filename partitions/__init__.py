"""The Kafka broker, which keeps each partition in a Raft group, with its clients and tools.

The folders of the broker, from the client inwards:

- `wire` encodes and decodes Kafka's messages, and `records` its record batches. Neither does I/O.
- `server` has the protocol of a client's connection (`session`), and the process that runs a broker
  on trio (`host`).
- `broker` assembles a broker without sockets or a clock; `ops` has its metrics and health checks.
- `api` has a handler for each Kafka API. A handler returns a response or a `Pending`.
- `security` has authentication, principals, ACLs and quotas.
- `coordinators` runs groups and transactions, `delays` delivers delayed records, and `tiering`
  uploads segments to tiered storage.
- `replicas` presents a partition's Raft group in Kafka's terms: leader epoch, high watermark, acks.
- `storage` keeps a partition's log in Kafka's on-disk layout.
- `object_stores` reaches S3, GCS, Azure and folders, for tiered storage and for backups.

The folders beside the broker:

- `client` is the Kafka client of the commands and the tests.
- `tools` is the library behind the commands, with admin operations and topics as tables.
- `copy` implements backup, restore and mirror.
- `registry` is the schema registry.
- `recover` repairs the data directory of a stopped broker.
- `testing` simulates whole brokers.

The modules `errors`, `pending`, `internal_topics`, `lag`, `loggers`, `health_causes` and
`stop_risks` have small definitions that several folders share. `testbroker` and `pytest_plugin`
start real brokers for the tests of other projects.

Rules:

- Handlers are synchronous, and reach the rest of the broker through the `services` of their family
  of APIs.
- A batch goes from the socket to the disk as bytes. Its records are decoded only where they have to
  be checked, as in a compacted topic.
- Every pending response has a deadline.
- Only `server.host`, `client.trio_sockets` and `object_stores.threads` import trio.

Start with `broker.broker.Broker`. Then follow a Produce request through `server.session`,
`api.data.produce` and `replicas.replica`.
"""
