"""Keeps the loop from waiting for the disk, so that heartbeats go on however slow that is.

`log_reads` pauses the core's reads of cold data, and lets groups take turns. `write_back` limits
the unsynced bytes, so that the kernel never holds back a write. `late_cuts` queues a group's writes
behind a truncation that has to be durable first. Each delays only the work that needs the disk.
"""
