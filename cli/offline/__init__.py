"""Commands that work on the data directory of a stopped broker.

- `dump` shows the content of a directory's files, and never changes them.
- `recovery` forces an unclean recovery after the permanent loss of a majority
  (`partitions.broker.recover`). `recovery_text` prints its output.
- `restoring` prepares a directory that was restored from a disk snapshot, and `workers` finds
  those of a machine's other workers.
- `store_recovery` forces the recovery of the key-value store, and `store_root` resets its root
  password.
"""
