"""What `quorate group describe` shows of a share group."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from cli.exits import CommandFailed
from cli.kafka import clients
from cli.kafka.broker_metrics import admin_ports, samples
from cli.kafka.group_lists import SHARE
from cli.kafka.groups import member_row, total_lag
from cli.kafka.share_groups.progress import ask, lag
from cli.kafka.topic_partitions import Place, positions
from cli.shared_options import Target

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient

LOCKED, REDELIVERED = "locked", "redelivered"
_METRIC = "quorate_share_group_{}_records".format
NO_LEADER = -1
METRICS_S = 3.0
"""Time limit of one admin port."""


def describe(
    client: AdminClient, group: str, coordinator: int | None, target: Target
) -> dict[str, Any]:
    """Like `cli.kafka.groups.describe`. `locked` and `redelivered` are None if the leader's admin
    port does not tell them."""
    from confluent_kafka.admin import OffsetSpec

    known = ask(group, target)
    members = [_member_row(member) for member in known.about.members]
    assigned = {(t, n) for each in members for t, some in each["assignment"].items() for n in some}
    places = sorted({*known.starts, *assigned})
    ends = positions(client, dict.fromkeys(places, OffsetSpec.latest()), target)
    found = record_counts(client, group, places, target) if members else {}
    rows = []
    for place in places:
        start, end = known.starts.get(place), ends.offsets.get(place)
        left = None if start is None or end is None else lag(known, place, start, end)
        row = {"topic": place[0], "partition": place[1], "offset": start, "end": end, "lag": left}
        nothing = {LOCKED: None if members else 0, REDELIVERED: None}
        rows.append(row | nothing | found.get(place, {}))
    return {
        "group": group,
        "type": SHARE,
        "state": known.about.group_state,
        "assignor": known.about.assignor_name or None,
        "coordinator": coordinator,
        "lag": total_lag(rows, ends.failures.keys() & known.starts.keys()),
        "offsets": rows,
        "members": members,
        "failures": [failure.message for failure in ends.failures.values()],
    }


def _member_row(member: Any) -> dict[str, Any]:
    topics = {each.topic_name: each.partitions for each in member.assignment.topic_partitions}
    return member_row(member.member_id, None, member.client_id, member.client_host, topics)


def record_counts(
    client: AdminClient, group: str, places: list[Place], target: Target
) -> dict[Place, dict[str, int]]:
    """How many records are locked and redelivered, from the metrics of the partitions' leaders, as
    far as they answer."""
    topics, leaders = clients.metadata(client, target).topics, set[int]()
    for topic, number in places:
        if topic in topics and number in topics[topic].partitions:
            leaders.add(topics[topic].partitions[number].leader)
    found: dict[Place, dict[str, int]] = {}
    try:
        ports = admin_ports(leaders - {NO_LEADER}, target)
    except CommandFailed:  # the client may not ask for brokers' settings
        return found
    names = {_METRIC(name): name for name in (LOCKED, REDELIVERED)}
    for address, _ in ports.values():
        try:
            told = samples(address, target.step_s(METRICS_S)) if address else ()
        except OSError:
            continue
        for metric, labels, value in told:
            if metric in names and labels["group"] == group:
                place = labels["topic"], int(labels["partition"])
                found.setdefault(place, {})[names[metric]] = int(value)
    return found
