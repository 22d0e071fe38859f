"""Operations on queues, for the commands and the console.

A queue is a topic, a share group that reads it, and that group's dead-letter topic.

- `settings` has the settings of a new queue, and `lookup` finds existing queues.
- `stats` sums up a queue's state, and `progress` counts the messages between two offsets.
- `replay` sends dead letters back. `dead_letters` parses their headers, and `origins` decides where
  each one goes.
- `deletion` deletes a queue. It and a replay spare the other groups that `readers` finds.
- `journal` stores which dead letters are still to be sent (`partitions.protocol.records.unsent`).
"""
