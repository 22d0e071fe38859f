"""The settings of a command's clients: where they are kept, and what they mean.

`profiles` keeps them under names. `client_files` reads the files of Java's and librdkafka's
clients, with the help of `java_clients`, `providers` and `key_stores`. `security` makes TLS and
authenticators of them. `registries` and `dev_registry` have those of a schema registry.
"""
