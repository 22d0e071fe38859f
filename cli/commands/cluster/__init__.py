"""`quorate cluster`: brokers, the controller, the metadata quorum, and what is missing.

The commands in `main` ask running brokers, and also work when some are down. `balance` moves
partitions. `recover` is the only one for stopped brokers: it changes their files after the
permanent loss of a majority.
"""
