"""Delay topics: brokers append their records to another topic, the *target*, when they are due.

Every replica knows which records still wait:

- `times` parses the headers that give a record's due time, and `batches` does so for whole batches.
- `progress` describes which records are *done*, which means that delivery has gone past them.
- `index` finds the other records in the order of their due times.
- `cancellations` tracks the cancelled records.
- `waiting` combines the index, the progress and the cancellations.
- `replicas` attaches all this to the broker's replicas.

Only the leader delivers:

- `state` is the leader's view of the partition, which it changes by writing `control_entries`.
- `delivery` sends the due records to the `targets`, in batches that `packing` builds.
- `starts` lets only a few of a broker's deliveries begin at a time.
- `kept` tracks the records that the target has refused.
- `moving` copies those records to the end of the log, so that they do not block retention.
"""
