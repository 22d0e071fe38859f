"""Stores, reads and interprets the settings of a command's Kafka and schema registry clients.

`profiles` stores settings under names. `client_files` reads the files of Java's and librdkafka's
clients, with the help of `java_clients`, `providers` and `key_stores`. `security` turns settings
into a TLS context and an authenticator, with the help of `openssl`. `renewal` reads changed files
again. `registries` has the settings of a schema registry's client, and `dev_registry` finds the
registry of `quorate dev`.
"""
