"""Consumer groups of the protocol `consumer` (KIP-848), in which the broker assigns the partitions.

`group` has what they add to `partitions.broker.coordinators.groups.assigned`, and `records` encodes
their records. `classic_members` serves members of the classic protocol while a group's clients
migrate from one protocol to the other.
"""
