"""Dumps the content of a broker's directory, file by file: `quorate log dump`.

Everything is read with the readers that a broker itself uses (`raftlog.disk`, `partitions.storage`,
`metadata.cluster.codec`), through a file system that can only read (`readonly`). The real recovery
runs on the write-ahead log, with its changes in memory (`trust`). It determines up to which
position each group's own files must be valid. So invalid bytes are one of two things. *Damage* is
in bytes that were durable, or may have been. *Unsettled* bytes are after the last checkpoint: a
crash may tear them, and recovery replaces them from the write-ahead log.

Every reader is a generator of `DumpLine`s, so that a dump needs no more memory than its largest
batch or record. Only `directory` handles a directory as a whole.
"""
