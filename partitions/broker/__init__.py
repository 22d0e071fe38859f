"""The assembled broker, without sockets, threads or a clock of its own.

`broker` builds the parts, each from those before it: the engine, the metadata, the `control_plane`,
the replicas, and the `services` of request handlers. `operations` is the interface for metrics and
health checks. `partitions.server.host` runs it on trio, `partitions.testing` on virtual time.
"""
