"""Reads records without a consumer group, for commands and tables.

`bounds` looks up which offsets a read can cover. `records` runs `partitions.clients.kafka.reader`
on blocking sockets, and decodes what it fetches. `settings` applies the user's client settings.
"""
