"""The processes that serve HTTP, as clients of a cluster.

`console` has the pages of `quorate console`, and `registry` the REST API of the schema registry.
`web` is what the two share: the port, the ASGI server and the logins.
"""
