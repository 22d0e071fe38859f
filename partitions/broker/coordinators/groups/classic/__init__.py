"""Kafka's classic consumer groups, in which the members join and one of them assigns the
partitions.

`ClassicGroup` is the state machine of one group. Its inputs are JoinGroup, SyncGroup, Heartbeat and
LeaveGroup (`messages`) with the time; its effects are responses and records to write. It treats
subscriptions and assignments as opaque bytes, which only `consumer_metadata` decodes.

    Empty -> PreparingRebalance -> CompletingRebalance -> Stable
                    ^---------------------'-----------------'

- PreparingRebalance: members join. This state ends when all have joined, or after their longest
  rebalance timeout; members that did not join are removed (static members stay). An empty group
  waits `group.initial.rebalance.delay.ms` for more members. A member whose connection breaks while
  it waits counts as joined: it is removed when its session expires, and does not delay the others.
- CompletingRebalance: a new generation has begun, with one leader and one protocol. The leader's
  SyncGroup has the assignments; members receive them when they are committed to the log.
- Stable: members send heartbeats. A change of the members or their subscriptions starts a new
  rebalance.

Start reading at `group`, then `rebalance` and `members`.
"""
