"""Lets the commands and the console use a schema registry: ours, or any with Confluent's API.

`connecting` turns settings into an address, TLS and credentials, and `client` makes the requests.
`serdes` decodes keys and values in the framing of Confluent's serializers, and `encoding` encodes
them. `files` reads a user's schema file, and `proto_tree` a folder of .proto files. Only `serdes`,
`encoding` and `proto_tree` need the formats' libraries.
"""
