"""The APIs of share groups: queues on topics, whose members acknowledge each record.

A member has a session with every broker that leads some of its partitions. ShareFetch acquires
records for the member and returns them, and ShareAcknowledge completes their delivery. The handlers
translate, and `partitions.broker.coordinators.groups.share.leader` decides.

    members             ShareGroupHeartbeat and ShareGroupDescribe
    fetch, acknowledge  ShareFetch and ShareAcknowledge
    sessions            the members' share sessions on this broker
    offsets             describing, altering and deleting a group's offsets
    describe_partition  our own request for a group's backlog in one partition
    dead_letters        checks dead-letter topics, and writes to them
    batch_parts         reassembles dead-letter batches that were sent in parts
    state_requests      refuses Kafka's requests between brokers for a group's state
    services            what the handlers may use of the broker
"""
