"""The transaction coordinator (KIP-98, KIP-890).

A transactional id belongs to a partition of `__transaction_state`, and the leader of that partition
coordinates it. The log has one record for each id (`records`): its producer id and epoch, and the
transaction's status and partitions.

    Empty -> Ongoing -> PrepareCommit -> CompleteCommit -> Ongoing -> ...
                    `-> PrepareAbort  -> CompleteAbort  -'

- A transaction is decided when its Prepare record is committed. An abort is answered then.
- The coordinator then sends a marker to the leader of every partition of the transaction
  (`markers`), and retries until all are written. After a failover the next coordinator does that.
  A commit is answered when its markers are committed, or after some seconds without them.
- Requests for the next transaction wait for the markers (`request_queues`), instead of being
  refused until the client has retried often enough.
- The leader of a partition asks the coordinator whether a producer's first records are part of an
  open transaction (`admission`). So delayed records cannot open a transaction that nobody ends.
  Producers that follow KIP-890 register their partitions this way.
- A transaction that times out is aborted with a new epoch, which fences its producer. The producer
  may request that epoch and continue, unless another instance has started.

Start reading at `transaction`, which has the rules, then `coordinator`. `coordinators` has all
transaction coordinators of a broker.
"""
