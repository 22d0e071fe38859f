"""The processes that serve HTTP. Each is an ordinary client of a cluster.

`console` has the pages of `quorate console`, and `registry` the REST API of the schema registry.
`web` is what the two share: the listening socket, the ASGI server and the authentication of users.
"""
