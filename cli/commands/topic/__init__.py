"""`quorate topic`: creates, lists, describes and deletes topics.

`main` has the commands for topics and their settings. `compact` shows and starts compaction.
`restore` brings a topic back from the object store, and `resume` lets its uploads go on. `quorate
topic reassign` is in `cli.commands.reassign`, with the other commands that move partitions.
"""
