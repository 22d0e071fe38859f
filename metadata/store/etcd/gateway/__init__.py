"""etcd's JSON gateway: the API as JSON over HTTP/1.1, for Patroni, etcd3gw and tooz.

- `connection` reads requests and starts their calls; the host has one `GatewayConnection` for each
  client.
- `calls` formats a call's responses and errors as JSON.
- `responses` writes HTTP responses.
- `json_messages` converts messages from and to JSON.
"""
