"""The host of `partitions.copy` for the commands that back up, restore and mirror.

`running` gives a copier its clients, its progress and its metrics on trio, and `objects` its object
store. `store` reaches the brokers' key-value store. `backups` has the operations of `quorate
backup`, and `mirrors` those of `quorate mirror`. `starting` prepares the process.
"""
