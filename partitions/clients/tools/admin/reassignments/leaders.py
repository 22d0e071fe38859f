"""Returns leaderships to their preferred replicas, without moving a replica."""

from collections import Counter
from typing import TypedDict

from partitions.clients.kafka import ANY, Client, ClientError, visibility
from partitions.clients.tools.admin.cluster_description import metadata
from partitions.clients.tools.admin.reassignments import moving
from partitions.clients.tools.admin.reassignments.balance import BrokerChange
from partitions.clients.tools.notices import note
from partitions.protocol.errors import ErrorCode


class FailedElection(TypedDict):
    """A partition whose preferred replica could not take over."""

    topic: str
    partition: int
    reason: str


class LeadersSummary(TypedDict):
    """The JSON document of `quorate cluster balance --leaders-only`."""

    partitions_to_change: int
    partitions_changed: int
    brokers: list[BrokerChange]
    failures: list[FailedElection]


async def restore(client: Client, *, dry_run: bool) -> LeadersSummary:
    """Elect the preferred replica of every partition that another one leads. The brokers' counts
    cover only the topics that the user may describe."""
    cluster = await metadata(client, ANY)
    parts = {(t.name, p.partition_index): p for t in cluster.topics for p in t.partitions}
    leaders = {key: part.leader_id for key, part in parts.items()}
    preferred = {key: part.replica_nodes[0] for key, part in parts.items() if part.replica_nodes}
    changed = [key for key in preferred if preferred[key] != leaders[key]]
    failures: list[FailedElection] = []
    if not dry_run:
        changed = []
        for topic in (await moving.elect_preferred(client)).replica_election_results:
            for result in topic.partition_result:
                number, code = result.partition_id, result.error_code
                if not code:
                    changed.append((topic.topic, number))
                elif code != ErrorCode.ELECTION_NOT_NEEDED:
                    reason = result.error_message or str(ClientError.of(code, "it was refused"))
                    failures.append({"topic": topic.topic, "partition": number, "reason": reason})
    if await visibility.hidden_topics(client) != 0:
        note("quorate: only the topics on which you have the permission DESCRIBE are counted")
    before = Counter(leaders.values())
    after = Counter(
        (leaders | {key: preferred[key] for key in preferred.keys() & changed}).values()
    )
    return {
        "partitions_to_change": len(changed) + len(failures),
        "partitions_changed": 0 if dry_run else len(changed),
        "brokers": [
            {"id": node, "before": {"leaders": before[node]}, "after": {"leaders": after[node]}}
            for node in sorted({*preferred.values(), *[each.node_id for each in cluster.brokers]})
        ],
        "failures": failures,
    }
