"""The Kafka broker, which keeps each partition in a Raft group, with its clients and tools.

It has two halves, the broker and its clients. They do not import each other, apart from the few
exceptions that `.importlinter` names.

The broker's half, from the client inwards:

- `server` has the protocol of a client's connection (`session`), and the process that runs a broker
  on trio (`host`).
- `broker` assembles a broker without sockets or a clock; `ops` has its metrics and health checks.
- `api` has a handler for each Kafka API. A handler returns a response or a `Pending`.
- `security` has authentication, principals, ACLs and quotas.
- `coordinators` runs groups and transactions, `delays` delivers delayed records, and `tiering`
  uploads segments to tiered storage.
- `replicas` presents a partition's Raft group in Kafka's terms: leader epoch, high watermark, acks.
- `storage` keeps a partition's log in Kafka's on-disk layout.
- `recover` repairs the data directory of a stopped broker.

The clients' half:

- `client` is the Kafka client of the commands and the tests.
- `tools` is the library behind the commands, with admin operations and topics as tables.
- `copy` implements backup, restore and mirror.
- `registry` is the schema registry. Its modules `state` and `membership`, with what they import,
  also run in a broker that validates schemas.
- `testbroker`, `pytest_plugin` and `fixture` start real brokers for the tests of other projects.

Both halves may use:

- `wire`, which encodes and decodes Kafka's messages, and `records` for its record batches. Neither
  does I/O.
- `object_stores`, which reaches S3, GCS, Azure and folders, for tiered storage and for backups.
- `urls`, which fetches keys and tokens from identity providers.
- the small definitions in `errors`, `pending`, `internal_topics`, `lag`, `loggers`, `health_causes`
  and `stop_risks`.

`testing` uses both halves, to simulate whole brokers and their clients.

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
