"""Tiered topics, as commands and the console see them.

`states` asks the leaders what is on their disks and what in the object store. `stored` finds the
topics that the store holds, also those of other clusters, and `restoring` brings one back. `stops`
lets stopped uploads go on. Only the brokers speak to the object store, so no command needs its
credentials.
"""
