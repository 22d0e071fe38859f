"""The transaction coordinator (KIP-98, KIP-890).

A transactional id belongs to a partition of `__transaction_state`, and the leader of that partition
coordinates it. The log has one record for each id: its producer id and epoch, and the transaction's
status and partitions.

    Empty -> Ongoing -> PrepareCommit -> CompleteCommit -> Ongoing -> ...
                    `-> PrepareAbort  -> CompleteAbort  -'

- A transaction is decided when its Prepare record is committed. The client is answered then.
- The coordinator then has a marker written to every partition of the transaction, on its leader
  (`markers`), and repeats that until it has succeeded; after a failover the next coordinator does.
- Requests for the next transaction wait for this, instead of being refused until the client has
  repeated them often enough.
- The leader of a partition asks the coordinator before it accepts a producer's first records
  (`admission`): are they part of an open transaction? So records that were delayed cannot open a
  transaction that nobody ends. Producers that follow KIP-890 register their partitions this way.
- A transaction that is open for too long is aborted with a new epoch, which excludes its producer.
  The producer may ask for that epoch and go on, unless another instance has started.

Start reading at `transaction`, which has the rules, then `coordinator`.
"""
