"""Consumer groups of the protocol `consumer` (KIP-848): the broker assigns the partitions.

`group` has what they add to `partitions.coordinators.groups.assigned`. While the clients of a group
move from one protocol to the other, it has `classic_members` too.
"""
