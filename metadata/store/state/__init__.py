"""The replicated state of a key-value store.

- `machine` is the Raft state machine, and `feature_levels` says which formats it may write.
- `keyspace` has the keys with their revisions. `leases`, `sessions` and `members` are the tables
  beside it.
- `transactions` applies operations to the keyspace, and `ranges` reads it.
- `rows`, `packing`, `index`, `versions` and `results` are the forms of keys in memory.
- `history_index` finds a range's changes for watches that are behind.
- `past_deletions` remembers roughly which keys were deleted in the compacted history.
- `untrusted` validates a state that comes from a user's file.
"""
