"""Runs `partitions.clients.copy` on trio, for the commands that back up, restore and mirror.

backups   the operations of `quorate backup`
mirrors   the operations of `quorate mirror`
running   a copier's clients, error handling, progress lines and metrics
objects   opens a backup's object store
store     saves and restores the brokers' key-value store
scratch   a temporary file for long listings
starting  tunes the process before the copier is imported
"""
