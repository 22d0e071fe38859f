"""Clients of the systems under test. They execute a workload's operations.

Each process of a run has its own client, used by one thread at a time. `client` has the interface.
For brokers, `kafka` uses librdkafka, the most common client library; `groups`, `share_groups`,
`tables` and `topics` use our own client, and see every response (`protocol`). `key_value` and
`watches` are for all key-value stores.
"""
