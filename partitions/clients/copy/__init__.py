"""Copies a whole cluster and preserves its offsets. Backup, restore and mirror share one copier.

A source is a live cluster (`cluster.source`) or a backup (`backup.source`). A target is a backup
(`backup.target`) or a quorate cluster (`cluster.target`). The package does no I/O of its own: it
consists of coroutines over `partitions.clients.kafka`, so it also runs against simulated brokers.

The copier works in *cycles*, and keeps these rules:

- A cycle first describes the source, in this order: the offsets of consumer groups and the states
  of delay topics, then the end offsets of the partitions, and last the end offset of the schema
  registry's topic. It copies up to these ends in the opposite order: schemas, records, and then
  group offsets and states. So no record is without its schema, and no group or delay topic is ahead
  of the records.
- Topics are read in turn. A copier that follows its source leaves the rest of a large copy to its
  next cycle, so that the other topics stay current.
- Only what a consumer with `read_committed` sees is copied. Aborted batches and transaction markers
  leave gaps in the offsets.
- A `CopyChunk` holds all batches of a range of offsets, and begins where the previous chunk ended.
  Whatever breaks this chain is reported as a `CopyFault`, which names the offsets.
- Only the target records how far a copy has got, and writing a chunk twice changes nothing. So a
  copier may crash at any moment.
- Unless the user allows it, no record is written where it would be more open than in the source.
- A command succeeds only if a comparison finds that the target has what was requested.

Start reading at `model`, then `copier`.

    model       the data types, the errors, and the interfaces of sources and targets
    copier      the cycle, which reads chunks from a source and writes them to a target
    batches     cuts the committed batches of an offset range out of a fetch response
    continuity  checks that the source still has the history that was copied
    comparison  compares the descriptions of a source and a target
    findings    what a copy or a read reports, as values and as text
    entries     ACLs, quotas, users and settings as uniform keys and values
    in_use      decides which entries must stay, because the target depends on them
    exposure    decides whether a topic's copy would be more open than its source
    retention   predicts whether retention deletes copied records at once
    pace        limits the bytes per second
    phases      runs the items of a long step concurrently, and has its name and count
    metrics     the Prometheus metrics of a running copier
    backup/     a backup in an object store, as target and as source
    cluster/    a live cluster, as source and as target
    mirror/     a standby cluster that follows its source until it is promoted
"""
