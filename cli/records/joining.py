"""Fits the settings of a client file to the group that `quorate consume` joins.

The file may be the command's own, an application's in that group, or another application's.
"""

from collections.abc import Collection
from dataclasses import replace
from typing import Final

from cli.terminal.output import note
from partitions.clients.kafka.groups.descriptions import DescribedGroup, GroupProtocol, describe
from partitions.clients.tools.admin import connecting
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.target import Target, step_s

INSTANCE: Final = "group.instance.id"
STRATEGY: Final = "partition.assignment.strategy"
DESCRIBE_S: Final = 5.0
_DEFAULT_ASSIGNORS: Final = ("range", "roundrobin")
_KINDS: Final = (GroupProtocol.CONSUMER, GroupProtocol.CLASSIC)


def fitted(target: Target, group: str, typed: Collection[str]) -> Target:
    """Leave out an instance id that would fence an application, and assignors that the group
    would refuse. The settings that the user has `typed` stay."""
    everything = dict(target.client_settings)
    given = {name: value for name, value in everything.items() if name not in typed}
    if not (given.get(INSTANCE) or given.get(STRATEGY)):
        return target
    brief = replace(target, timeout_s=step_s(DESCRIBE_S, target.timeout_s))
    try:
        found = connecting.run(brief, describe, group, _KINDS)
        # With a `client.id`, an earlier run of this command looks like an application.
        is_free = "client.id" not in everything and not _is_taken(found, given.get(INSTANCE))
    except Failed:  # librdkafka supports more, and reports what is wrong.
        found, is_free = None, False
    if given.get(INSTANCE) and not is_free:
        note(f"quorate: warning: {INSTANCE} is ignored, because an application may be using it")
        target = target.without(INSTANCE)
    used = found.assignor if found is not None and found.members else ""
    if used in _DEFAULT_ASSIGNORS and used not in map(
        str.strip, given.get(STRATEGY, used).split(",")
    ):
        target = target.without(STRATEGY)
    return target


def _is_taken(group: DescribedGroup | None, instance: str | None) -> bool:
    return group is not None and any(
        member.instance_id == instance and member.client_id != connecting.CLIENT_ID
        for member in group.members
    )
