"""Starts up `quorate sql` and prints its results; `partitions.clients.tools.tables` runs the query.

`startup` prepares the process, and `results` writes what the query returns. Only `startup` can be
imported without the extra `tables`.
"""
