"""The metrics of a store's member, under etcd's names where they mean the same.

`table` defines the metrics, `calls` counts the calls of etcd's API, and `collector` reads the
current values. All other counters are plain integers in the objects where their events happen.
"""
