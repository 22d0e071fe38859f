"""The schema registry's topic, as the registry and the brokers that validate schemas read it.

- `records` has its keys and values, and `foreign` what other registries write.
- `state` is what the records build.
- `names` has the syntax of subjects and contexts.
- `membership` tells whether a schema is registered for a topic.

The registry itself is `partitions.clients.registry`.
"""
