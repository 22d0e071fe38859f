"""The list of the registered brokers."""

from __future__ import annotations

from typing import Any

from cli.kafka import quorum
from cli.kafka.cluster_description import describe
from cli.kafka.connecting import ask, failure
from cli.kafka.survey import ASK_S
from cli.target import step_s
from partitions.client import ANY, Address, Client, ClientError


async def listed(client: Client) -> list[dict[str, Any]]:
    """A row for each broker, by id. Where `role` is None, `unknown` has the kind of the failure."""
    brokers = sorted((await describe(client)).brokers, key=lambda each: each.broker_id)
    limit_s = step_s(ASK_S, client.timeout_s)
    said = await ask(client, await client.locate(ANY), limit_s, quorum.describe)
    return [
        {
            "id": each.broker_id,
            "address": str(Address(each.host, each.port)),
            "rack": each.rack,
            "state": "down" if each.is_fenced else "up",
            **_role(each.broker_id, said),
        }
        for each in brokers
    ]


def _role(node: int, said: dict[str, Any] | ClientError) -> dict[str, Any]:
    if isinstance(said, ClientError):
        return {"role": None, "unknown": {"role": failure(said).kind}}
    if node == said["leader"]:
        return {"role": "controller"}
    return {"role": "voter" if node in quorum.voters(said) else "broker"}
