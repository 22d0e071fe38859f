"""`quorate backup` copies a cluster to an object store, and restores it from there.

`main` defines the group, `create` makes backups, and `restore` reads them back. `upkeep` has the
commands `list`, `verify` and `prune`, and `options` the options that the commands share.
"""
