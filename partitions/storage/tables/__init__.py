"""The tables of segments: the index, entries without offsets, and aborted transactions.

They are in the sidecars (the `.raft` files), and stay there. A sidecar is divided into `pages`,
which are ranges of its bytes; memory has 80 bytes about each page, and the records that were
written last. A look-up reads one page, through one `cache` for all logs. Pages are not part of the
format, so sidecars of all releases can be divided into them.

The `catalog` of a log saves what memory has about its segments, so that a start need not read their
sidecars. A page is verified whenever it is read. If only points of the index are damaged, the
others are used until `repair` has found new ones in the segment.

Start reading at `segment_tables`.
"""
