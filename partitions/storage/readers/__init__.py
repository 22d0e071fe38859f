"""Reads of partitions' files for which the event loop does not wait.

What is in the page cache is read at once. For anything else the read raises `WouldBlock`; a thread
of the `pool` reads a block of the file into the `buffer`, and the caller does its whole operation
again. So nobody keeps a position while the log may be truncated, compacted or deleted, and storage
code stays synchronous. `FileCache.nowait` is the way in.

An operation always makes progress: while it waits again, it holds the blocks that it has used.
`waits` has that mechanism, which the reader of the object store uses too. `budget` limits the bytes
that both serve in one pass of the event loop.
"""
