"""`quorate queue`: topics as queues, with shell commands as workers.

A queue is a topic, a share group of the same name, and a topic for its dead letters, which brokers
write. `work` locks messages and runs commands for them (`worker`, `commands`).
"""
