"""Reads partitions' files without making the event loop wait for the disk.

What is in the page cache is read at once. For anything else the read raises `WouldBlock`; a thread
of the `pool` reads a block of the file into the `buffer`, and the caller retries its whole
operation. So nobody keeps a position while the log may be truncated, compacted or deleted, and
storage code stays synchronous. `FileCache.nowait` is the way in.

An operation always makes progress: while it waits again, the blocks that it has used cannot be
evicted. `waits` has that mechanism, which the reader of the object store uses too. `budget` limits
the bytes that both readers serve in one pass of the event loop.
"""
