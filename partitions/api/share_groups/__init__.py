"""Share groups: queues on topics, whose members acknowledge each record.

A member has a session with every broker that leads some of its partitions (`sessions`). ShareFetch
locks records for it and returns them, and ShareAcknowledge ends their delivery. The handlers
translate: `partitions.coordinators.groups.share.leader` decides.
"""
