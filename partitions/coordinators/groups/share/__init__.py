"""Share groups (KIP-932): queues on topics. Many members read one partition, and each record is
acknowledged by itself.

- `group` has the members and their partitions, at the group's coordinator. Several may read the
  same partition, so a member gets its new assignment at once.
- `share_partition` has the rules: which records are acquired by whom, and which are done. There is
  one for each partition and group, at the partition's `leader`.
- Its state is kept by a `state_coordinator`, in `__share_group_state`.
- `backoff` has the pauses between deliveries, and `resting` keeps them while there are no members.
- `isolation` finds the record that kills workers, and `bounds` tells which groups are held up.

Start reading at `share_partition`.
"""
