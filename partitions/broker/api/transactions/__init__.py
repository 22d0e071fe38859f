"""The APIs of transactional producers, and those with which operators inspect or abort
transactions.

The transaction coordinator (`partitions.broker.coordinators.transactions`) has the rules. A
transaction's records and offsets are written by `data.produce` and `consumer_groups.offset_commit`.

    init_producer_id  InitProducerId; start reading here
    partitions        AddPartitionsToTxn and AddOffsetsToTxn
    end_txn           EndTxn
    delayed_writes    recognizes batches and offsets of an earlier transaction
    write_markers     WriteTxnMarkers
    describe          DescribeTransactions and ListTransactions
    errors            translates error codes for older clients
    services          what the handlers may use of the broker
"""
