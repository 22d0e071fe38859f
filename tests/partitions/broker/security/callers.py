"""Clients whose permissions are checked."""

from typing import NamedTuple

from partitions.broker.security import Principal


class Caller(NamedTuple):
    """A client."""

    principal: Principal
    peer: str
    listener: str = "PLAIN"
    api_key: int = 0


def caller(user: str = "alice", host: str = "10.0.0.1") -> Caller:
    return Caller(Principal("User", user), f"{host}:5000")
