"""The APIs of consumer groups: membership, committed offsets and administration.

The handlers translate between Kafka's messages and this broker's group coordinators
(`partitions.broker.coordinators.groups`), which make the decisions. `discovery.find_coordinator`
tells clients which broker coordinates a group, and creates `__consumer_offsets` at the first
request.

    membership         JoinGroup, SyncGroup, Heartbeat and LeaveGroup (the classic protocol)
    consumer_protocol  ConsumerGroupHeartbeat and ConsumerGroupDescribe (KIP-848)
    offset_commit      OffsetCommit and TxnOffsetCommit
    offsets            OffsetFetch and OffsetDelete
    offset_checks      the checks of the topics and partitions that these four name
    log_starts         asks where the logs begin that a group reads from their start
    starts             DescribeGroupStarts and ImportGroupStarts
    administration     ListGroups, DescribeGroups and DeleteGroups
    activity           DescribeGroupActivity, with the members' `connections`
    heartbeats         what the heartbeats of consumer, share and streams groups share
    descriptions       what the descriptions of these groups share
    queue_reports      tells the controller which topics the queues read
    services           what the handlers may use of the broker
"""
