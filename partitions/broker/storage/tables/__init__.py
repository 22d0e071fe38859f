"""Looks up a segment's metadata, its *tables*: the sparse index, the Raft entries without offsets,
and the aborted transactions.

The tables are in the segment's *sidecar* (its `.raft` file), and stay on disk. A sidecar is divided
into `pages`, which are ranges of its bytes. Memory has only a summary of 80 bytes for each page,
and the records that were written last. A look-up reads one page, through one `cache` for all logs.
Pages are not part of the format, so sidecars of all releases can be divided into them.

The `catalog` of a log saves those summaries, so that a restart need not read the sidecars. A page
is verified whenever it is read. If only points of the index are damaged, the others are used until
`repair` has found new ones in the segment.

Start reading at `segment_tables`.
"""
