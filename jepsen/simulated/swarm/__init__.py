"""Runs swarm tests (the scenario `swarm`): simulated runs in which the seed chooses the workloads,
topic features, faults and internal size limits.

Each seed takes only a few of each. If all were always on, they would hide each other: a broker that
is killed every second never gets to recycle its log.

A run has three phases: a storm of overlapping random faults, single faults on the healed cluster,
and an idle period. Start reading at `jepsen.simulated.draw`, then `run`.

- During the storm: `ledgers` writes to topics with random features, `delay_topics` disturbs their
  delay topics, and `queues` runs a share group with dead letters. `watches` inspects the brokers'
  internal state. `old_groups` runs groups whose counters `old_age` has moved close to their ends.
- What operators run: `commands` checks health and moves replicas, `recovering` forces a recovery,
  and `stop_hooks` asks whether brokers may stop. `copying` mirrors the cluster and `backups` backs
  it up; `copied_state` and `promoted_side` check the copies. `bank_backups` restores a
  running `bank` to several times.
- After the storm: `lone_faults` injects single faults, `indexes` corrupts indexes, `retries`
  repeats a batch at a replica that has truncated it, and `staging` starts a second cluster from
  copies of the disks.
- On clusters of their own: `histories` restores a cluster from snapshots and clones a broker,
  `healing` and `tight_repair` test automatic repair, and `stops` tests `can-stop`. `groups` fills
  the disks under groups, and deletes topics under open transactions. `throttled_disks` cuts the
  power while the disks' throughput is the limit.
  `slow_clients` runs a fast producer beside a crowd of slow ones.
"""
