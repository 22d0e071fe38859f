"""A backup in an object store, as the target and as the source of a copy.

docs/reference/backup-format.md describes the objects. None is ever changed, and a key has the
checksum of its content. Writers and prunes run together without locks, clocks or conditional
writes, and each of them may pause or die between any two requests:

- A cycle announces its number before it looks at the source. So a recovery point has all that the
  source had when any cycle with a lower number began.
- A writer publishes a draft of its recovery point, and then reads the `decisions`. A prune
  publishes its decisions, and then reads the drafts and the points. So one of them sees the other.
- What is condemned stays so, because its removal may take effect at any later time.

Start reading at `layout`, then `repository`, `decisions`, `target` and `pruning`. `plan` decides
what a restore reads, `source` reads it, and `restore` carries it out.
"""
