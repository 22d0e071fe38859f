"""Queues, as the commands and the console see them.

A queue is a topic, a share group that reads it, and that group's topic for dead letters. `lookup`
finds queues, and `stats` sums up their state. `progress` counts the messages between two offsets.
`dead_letters` reads what brokers write into a dead letter, `replay` sends them back, and `journal`
remembers which ones it has sent.
"""
