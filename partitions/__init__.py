"""The Kafka broker, which keeps each partition in a Raft group, and its clients.

`broker` and `clients` are two programs, which never import each other. Both use `protocol`, and
`object_stores`, which reaches S3, GCS, Azure and folders.

`testbroker` and `pytest_plugin` start real brokers for the tests of other projects. `testing`
simulates whole brokers and their clients.
"""
