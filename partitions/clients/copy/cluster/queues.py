"""Records in a target cluster which queue reads which of the copied topics."""

from collections.abc import Collection, Mapping

from metadata.cluster.settings.consistency import DEAD_LETTERS
from partitions.clients.copy import refusals
from partitions.clients.copy.cluster.state import StateWriter
from partitions.clients.copy.model import ClusterDescription
from partitions.clients.copy.phases import for_each
from partitions.clients.kafka import Client, queues


class QueueWriter:
    """Gives the target's queues exactly those of the copied topics that they have in the source."""

    def __init__(self, client: Client, state: StateWriter) -> None:
        self._client = client
        self._state = state
        self._written: dict[str, set[str]] = {}
        self._new: set[str] = set()

    def forget(self) -> None:
        """Let the next `write` also check the queues that have not changed in the source."""
        self._written = {}

    async def note_new(self, source: ClusterDescription) -> None:
        """Find the queues that the target lacks, before their settings are written. Those settings
        make the target assume that each reads the topic of its name."""
        names = {group.name for group in source.groups if group.settings.get(DEAD_LETTERS)}
        names -= self._written.keys()
        self._new = names - (await queues.recorded(self._client, names)).keys()

    async def write(self, source: ClusterDescription, names: Mapping[str, str]) -> None:
        """`names` has the names of the copies, by the ids of their topics in the source."""
        wanted = {
            group.name: {names[each] for each in group.topics_of_queue({}) if each in names}
            for group in source.groups
            if group.settings.get(DEAD_LETTERS)
        }
        self._written = {name: own for name, own in self._written.items() if name in wanted}
        changed = [name for name, own in wanted.items() if own != self._written.get(name)]
        recorded = await queues.recorded(self._client, changed)
        # A doubted source may lack what the target has learnt since.
        removable: Collection[str] = () if source.is_doubted else set(names.values())

        async def write(group: str) -> None:
            present = recorded.get(group, {}).keys()
            added = wanted[group] - present
            # The broker that has answered may not have heard of the assumed topic yet.
            removed = {name for name in {*present, group} - wanted[group] if name in removable}
            if group in self._new and wanted[group]:
                removed |= (present - wanted[group]) & {group}
            # An empty change keeps the queue from assuming a later topic of its name.
            if added or removed or recorded.get(group) == {}:
                work = queues.record(self._client, group, added, removed)
                if not await self._state.attempt(refusals.of_group_settings(group), work):
                    return
            self._written[group] = wanted[group]

        await for_each(self._client, changed, write)
