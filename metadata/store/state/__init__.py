"""The replicated state of a store: `machine` is the Raft state machine.

`keyspace` has the keys with their revisions; `leases`, `sessions` and `members` are tables beside
it. `transactions` applies operations to the keyspace, and `ranges` reads it. `packing`, `index`,
`versions` and `results` are its forms in memory.
"""
