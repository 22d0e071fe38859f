"""What consumer, share and streams groups have in common: the broker assigns the partitions.

Members only send heartbeats. A change of the group leads to a new target assignment, and every
member goes there by itself: first it gives up what it has to, then it gets what others have given
up. Members whose partitions stay the same notice nothing.

`AssignedGroup` is the state machine of one group, with hooks for what a kind decides. Its inputs
are heartbeats with the time and the cluster's topics, its effects are answers and records to write.
Its state is what its records say: there is nothing that only one coordinator knows, except when
sessions end.

Start reading at `group`, then `reconciliation` and `assignors`.
"""
