"""Copies a whole cluster with its offsets: backup, restore and mirror are one copier. Sans-I/O.

A source is a live cluster (`cluster.source`) or a backup (`backup.source`). A target is a backup
(`backup.target`) or a cluster of quorate (`cluster.target`). The logic is coroutines over
`partitions.client`, so it also runs against simulated brokers.

Rules:

- A cycle first describes the source: groups' offsets and the states of delay topics, then the ends
  of the partitions, and last the end of the schemas. It copies up to these ends, the schemas first,
  and offsets and states last. So no record is without its schema, and no group or delay topic is
  ahead of the records.
- Only what a consumer with `read_committed` sees is copied. Aborted batches and markers leave gaps.
- A `CopyChunk` says that a range of offsets has exactly these batches, and begins where the one
  before has ended. Whatever breaks this chain is a `CopyFault`, which names the offsets.
- The target alone knows how far a copy is, and writing a chunk twice changes nothing. So a copier
  may die at any moment.
- A command succeeds by `comparison` of what was asked for with what is there.

Start reading at `model`, then `copier`.
"""
