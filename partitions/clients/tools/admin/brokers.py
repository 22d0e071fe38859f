"""Lists the registered brokers with their state and role, for `quorate broker list`."""

from typing import NotRequired, TypedDict

from partitions.clients.kafka import ANY, Address, Client, ClientError, FailureStage
from partitions.clients.tools.admin import quorum
from partitions.clients.tools.admin.broker_views import ASK_S
from partitions.clients.tools.admin.cluster_description import describe, levels
from partitions.clients.tools.admin.connecting import ask, ask_each, failure
from partitions.clients.tools.target import step_s
from partitions.protocol.errors import ErrorCode


class BrokerRow(TypedDict):
    """One broker, as `quorate broker list` prints it."""

    id: int
    address: str
    rack: str | None
    state: str
    role: str | None
    unknown: NotRequired[dict[str, str]]
    """If the role could not be determined, this maps "role" to the kind of the error."""


async def listed(client: Client) -> list[BrokerRow]:
    """Return a row for each registered broker, sorted by id."""
    brokers = sorted((await describe(client)).brokers, key=lambda each: each.broker_id)
    limit_s = step_s(ASK_S, client.timeout_s)
    said = await ask(client, await client.locate(ANY), limit_s, quorum.describe)
    addresses = {each.broker_id: Address(each.host, each.port) for each in brokers}
    down = {each.broker_id for each in brokers if each.is_fenced}
    if isinstance(said, ClientError) and said.code is not ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
        # Without a controller, nobody fences a dead broker.
        unfenced = {node: at for node, at in addresses.items() if node not in down}
        answers = await ask_each(client, unfenced, limit_s, levels)
        down |= {node for node, answer in answers.items() if _is_silence(answer)}
    rows: list[BrokerRow] = [
        {
            "id": each.broker_id,
            "address": str(addresses[each.broker_id]),
            "rack": each.rack,
            "state": "down" if each.broker_id in down else "up",
            "role": None if isinstance(said, ClientError) else _role(each.broker_id, said),
        }
        for each in brokers
    ]
    if isinstance(said, ClientError):
        for row in rows:
            row["unknown"] = {"role": failure(said).kind}
    return rows


def _is_silence(answer: object) -> bool:
    silent = FailureStage.UNREACHABLE, FailureStage.NO_RESPONSE
    return isinstance(answer, ClientError) and answer.failure in silent


def _role(node: int, said: quorum.QuorumStatus) -> str:
    if node == said["leader"]:
        return "controller"
    return "voter" if node in quorum.voters(said) else "broker"
