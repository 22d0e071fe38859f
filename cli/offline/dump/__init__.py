"""`quorate log dump` shows the content of a broker's directory, file by file.

Everything is read with the readers that a broker itself uses (`raftlog.disk`,
`partitions.broker.storage`, `metadata.cluster.codec`), through a file system that can only read
(`readonly`). The real recovery runs on the write-ahead log, with its changes in memory (`trust`).
It determines up to which position each Raft group's own files must be valid. So invalid bytes are
one of two things. *Damage* is in bytes that were durable, or may have been. *Unsettled* bytes are
after the last checkpoint: a crash may tear them, and recovery replaces them from the write-ahead
log.

`directory` chooses each file's reader: `segments` (with `records`), `compacted`, `metadata_log` or
`wal_segments`. Every reader is a generator of `DumpLine`s (`lines`), so that a dump needs no more
memory than its largest batch or record.
"""
