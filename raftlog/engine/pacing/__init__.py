"""Keeps the event loop from waiting for the disk, so that heartbeats continue however slow it is.

Each module delays only the work that needs the disk:

    log_reads     pauses the core's reads of data that is not cached, and lets groups take turns
    write_back    limits the unsynced bytes, so that the kernel never blocks a write
    wal_space     slows writers down before the write-ahead log is full
    held_appends  queues leaders' appends while one of those two limits is exceeded
    late_cuts     queues a group's writes behind a truncation that has to be durable first
"""
