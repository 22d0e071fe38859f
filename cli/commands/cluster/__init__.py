"""`quorate cluster` checks, balances, upgrades and recovers a whole cluster.

`main` has the group, and the commands for health, the metadata quorum and upgrades. They query
running brokers, and also work when some are down. `balance` moves partitions, `operations` lists
and cancels pending operations, and `take_over` takes ownership of the objects in tiered storage.
Only `recover` works on stopped brokers: it changes their files after the permanent loss of a
majority.
"""
