"""Reads share groups' locked, redelivered and backed-off records from the leaders' metrics."""

from collections.abc import Iterable

from partitions.clients.kafka import Client, ClientError, LeaderDestination, TopicPartition
from partitions.clients.kafka.sockets import Sockets
from partitions.clients.tools.admin.broker_metrics import admin_ports, samples
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.target import step_s

LOCKED, REDELIVERED, BACKOFF = "locked", "redelivered", "backoff"
METRICS_S = 3.0
"""A broker gets this many seconds to respond to an HTTP request for its metrics. The limit grows
with a `--timeout` above the default."""
_KINDS = {f"quorate_share_group_{kind}_records": kind for kind in (LOCKED, REDELIVERED, BACKOFF)}
_Counts = dict[tuple[str, TopicPartition], dict[str, int]]
"""The counts of each kind, by group and partition."""


class ShareCounts:
    """The counts of any number of share groups, for one command.

    A broker's metrics grow with its groups. So each broker is asked once, also if that fails.
    """

    def __init__(self, client: Client) -> None:
        self._client = client
        self._by_broker: dict[int, _Counts] = {}

    async def of(
        self, group: str, partitions: Iterable[TopicPartition]
    ) -> dict[TopicPartition, dict[str, int]]:
        """Return a group's counts of each kind. This may block for HTTP requests.

        The client must have looked up the partitions' leaders before. Partitions whose leader does
        not respond are left out.
        """
        found = {}
        for partition in partitions:
            leader = self._client.routes.known.get(LeaderDestination(*partition))
            if leader is None:
                continue
            if leader.node not in self._by_broker:
                self._by_broker[leader.node] = await self._read(leader.node)
            if counts := self._by_broker[leader.node].get((group, partition)):
                found[partition] = counts
        return found

    async def _read(self, broker: int) -> _Counts:
        client = self._client
        try:
            address = (await admin_ports(client, [broker]))[broker].address
        except Failed, ClientError:  # the client may not ask for brokers' settings
            return {}
        tls = client.network.security.tls if isinstance(client.network, Sockets) else None
        try:
            said = samples(address, step_s(METRICS_S, client.timeout_s), tls) if address else ()
        except OSError:
            return {}
        found: _Counts = {}
        for metric, labels, value in said:
            if metric in _KINDS:
                partition = TopicPartition(labels["topic"], int(labels["partition"]))
                found.setdefault((labels["group"], partition), {})[_KINDS[metric]] = int(value)
        return found
