"""The common base of consumer, share and streams groups, whose partitions the broker assigns.

Members only send heartbeats. A change of the group leads to a new target assignment, and every
member moves to its target independently: first it revokes the partitions that it loses, then it
gets those that others have revoked. Members whose partitions stay the same notice nothing.

`AssignedGroup` in `group` is the state machine of one group, with hooks for each kind of group. Its
inputs are heartbeats (`requests`), the time and the cluster's topics (`subscribed_topics`). Its
outputs are responses and `records` to write. The next coordinator can rebuild the group and its
`members` from the records; only the deadlines of sessions start anew. `subscribers` adds what
consumer and share groups have in common.

Start reading at `group`, then `reconciliation` and `assignors`.
"""
