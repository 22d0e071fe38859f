"""What the console and the schema registry share: they serve HTTP, as clients of a cluster.

`listener` says where to listen, and imports little. `running` opens the port, unless that would be
unsafe, and runs trio until a signal. `server` serves an ASGI application there. `logins` turns a
user's Kafka credentials into a client.

Rules: only `server` knows HTTP on the wire. Everything that a peer sends has a limit, and no
request ends the process. Brokers check passwords and permissions; nothing here does.
"""
