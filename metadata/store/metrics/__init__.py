"""A member's metrics, under etcd's names where they mean the same.

`table` defines them, `calls` counts the calls of etcd's API, and `collector` makes the rows. All
other values are integers where the event happens.
"""
