"""The HTTP server and the authentication of the console and the registry.

`listener` describes where to listen, and imports little. `running` opens the port, unless that
would be unsafe, and runs trio until a signal arrives. `server` serves an ASGI application on the
port. `logins` turns a user's Kafka credentials into a client. `access_token` protects a server
whose users have none.

Only `server` parses HTTP. Everything that a peer sends has a limit, and no request crashes the
process. Passwords and permissions are checked by the brokers, and never here.
"""
