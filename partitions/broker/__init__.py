"""The broker. Its parts, from the client inwards:

- `server` has the protocol of a client's connection (`session`), and the process that runs a broker
  on trio (`host`).
- `assembly` puts a broker together, without sockets or a clock.
- `ops` has its metrics and health checks, and `loggers` its log levels.
- `api` has a handler for each Kafka API. A handler returns a response, or a `pending` one.
- `security` has authentication, principals, ACLs and quotas.
- `coordinators` runs groups and transactions, `delays` delivers delayed records, and `tiering`
  uploads segments to tiered storage.
- `replicas` presents a partition's Raft group in Kafka's terms: leader epoch, high watermark, acks.
- `storage` keeps a partition's log in Kafka's on-disk layout.
- `recover` repairs the data directory of a stopped broker.

Rules:

- Handlers are synchronous, and reach the rest of the broker through the `services` of their family
  of APIs.
- A batch goes from the socket to the disk as bytes. Its records are checked, and not encoded again.
- Every pending response has a deadline.
- Only `server.host` imports trio.

Start with `assembly.broker.Broker`. Then follow a Produce request through `server.session`,
`api.data.produce` and `replicas.replica`.
"""
