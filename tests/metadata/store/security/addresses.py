"""Addresses for the members of a store."""

from raftlog import free_ports


def addresses(count: int) -> list[str]:
    return [f"127.0.0.1:{port}" for port in sorted(free_ports.pick(count))]
