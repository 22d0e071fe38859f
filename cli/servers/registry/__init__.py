"""Serves `partitions.clients.registry` through the REST API of Confluent's Schema Registry.

`app` authenticates and routes a request, and formats errors. `schemas`, `subjects` and `settings`
have one function for each route, which gets a `RegistryCall` (`calls`) and returns what becomes
JSON. Each route checks `permissions` before it reads or changes a subject. `serving` starts an
instance on trio.

Names, codes and shapes are those that Confluent's clients expect. A feature that is not implemented
is rejected by name, and never ignored.
"""
