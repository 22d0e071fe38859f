"""Queues, as the commands and the console see them.

A queue is a topic, a share group of the same name, and a topic for its dead letters. `stats` finds
queues and sums up their state. `progress` counts the messages between two offsets, and `letters`
reads what brokers write into a dead letter.
"""
