"""The ways in which a client holds a lock."""

from jepsen.clients.lock_holders import APIS, EMBEDDABLE

WAYS = [(api, "client") for api in APIS] + [(api, "member") for api in EMBEDDABLE]
