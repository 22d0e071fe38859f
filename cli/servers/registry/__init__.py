"""Confluent's REST API for `partitions.registry`, and the process that serves it.

`app` finds the route of a request and its user, and words errors. `schemas`, `subjects` and
`settings` have one function for each route, which gets a `RegistryCall` and returns what becomes
JSON. Each of them asks `permissions` before it reads or changes a subject. `serving` starts an
instance on trio.

Names, codes and shapes are those that Confluent's clients expect. What is not implemented is
refused by its name, never ignored.
"""
