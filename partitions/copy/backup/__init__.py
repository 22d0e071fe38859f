"""A backup in an object store, as the target and as the source of a copy.

docs/reference/backup-format.md describes the objects. None is ever changed, and a key has the
checksum of its content, so writers cannot damage each other's work. A recovery point is written
after all that it refers to, and removed before it.

Start reading at `layout`, then `repository` and `target`. `plan` decides what a restore reads,
`source` reads it, and `restore` carries it out. `upkeep` verifies and prunes.
"""
