"""A mirror copies a live cluster to a standby quorate cluster, whose topics stay closed to
producers until they are *promoted*.

A mirror keeps no state outside the target. Each topic's copy state names its source, and the reason
if it was stopped. `cluster.journal` records everything else that mirrors have written. A mirror
only changes what it wrote itself, and nothing that affects a promoted topic.

    following       runs the mirror
    quiet           finds out cheaply that a cycle would have nothing to do
    groups          makes group offsets follow the source
    topic_settings  makes topic settings follow the source
    tombstones      keeps deleted keys from coming back in compacted topics
    resuming        recovers a copy's last batch after a restart
    status          compares both clusters
    tails           reads the last records of partitions, to compare them
    promotion       ends the mirror of some topics; `opening` is its last step
    last_copy       copies what can be read before a forced promotion
    expiry          finds the topics whose retention a promotion has to lift
    promoted        finds the topics that are already promoted
"""
