"""The scenario in which the seed draws everything: workloads, features, faults and thresholds.

Each seed takes only a few of each. If all were always on, they would hide each other: a broker that
is killed every second never gets to recycle its log.

A run has a storm of overlapping faults, then single faults on the healed cluster (`lone_faults`),
and then rest. Start reading at `jepsen.simulated.draw`, then `run`.

`ledgers` are topics with drawn features. `copying`, `commands` and `recovering` run what operators
run. `watches` has the checks that look into the brokers, and `findings` what they found.
`staging` starts a clone of the cluster beside it. `histories` restores a cluster from snapshots,
and clones a broker. `retries` repeats a batch at a replica that has truncated it.
`healing`, `tight_repair` and `stops` also have clusters of their own.
"""
