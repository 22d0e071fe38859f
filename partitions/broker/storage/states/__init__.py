"""State that follows from a partition's log: producers, transactions, trims.

Each is a small state machine. The log calls it for every entry that it writes, for truncations and
for commits, so that replicas with the same entries have the same state. A new one needs no change
of the log's methods.

    producers     detects duplicate and missing batches; start reading here
    expiry        forgets inactive producers, by the leader's clock
    deliveries    gives delay topics producer ids and sequence numbers
    transactions  tracks open transactions and the last stable offset
    controls      encodes CONTROL entries, and holds them until they are committed
    log_states    combines all of these for the log
"""
