"""The commands and the console as clients of a schema registry, ours or any with Confluent's API.

`connecting` turns settings into an address, TLS and credentials, `client` makes the requests, and
`serdes` turns keys and values into JSON and back, in the framing of Confluent's serializers.
`files` reads users' schemas. Only `serdes` needs the formats' libraries.
"""
