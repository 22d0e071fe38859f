"""Kafka's classic consumer groups: members join, and one of them assigns the partitions.

`ClassicGroup` is the state machine of one group: Its inputs are JoinGroup, SyncGroup, Heartbeat and
LeaveGroup with the time; its effects are responses and records to write. It knows nothing of
partitions and offsets: subscriptions and assignments are opaque bytes.

    Empty -> PreparingRebalance -> CompletingRebalance -> Stable
                    ^---------------------'-----------------'

- PreparingRebalance: members join. It ends when all have joined, or after their longest rebalance
  time-out; members that did not join are removed (static members stay). An empty group waits for
  `group.initial.rebalance.delay.ms` for more members. A member whose connection breaks while it
  waits counts as joined: it is removed when its session expires, and does not delay the others.
- CompletingRebalance: a new generation, with one leader and one protocol. The leader's SyncGroup
  holds the assignments; members receive them when they are committed to the log.
- Stable: members send heartbeats. A change of the members or their subscriptions starts a new
  rebalance.

Start reading at `group`, then `rebalance` and `members`.
"""
