"""Clients of the systems under test, which execute a workload's operations.

Each process of a run has its own client, used by one thread at a time.

- `client` has the interface. `blocking` runs an asynchronous client in a thread, and
  `subprocess_client` runs a client in a child process.
- `kafka` and `transactions` use librdkafka, the most common Kafka client library. `kafka` leaves
  some sends to `new_producer`, which retries as Java's client does.
- `groups` (with `members`), `share_groups`, `tables`, `topics` and `delays` use our own Kafka
  client, and see every response (`protocol`). `reassignments` moves partitions for the faults.
- `key_value` and `watches` work for any key-value store. `etcd` and `store` connect them to etcd
  and to quorate's store. `lock_holders` holds locks through each of the store's APIs.
- `postgres`, `redis_streams` and `schemas` are for PostgreSQL, Redis and schema registries.
"""
