"""Finds a broker whose metadata is current, and decides when a copy has to doubt its source.

Each broker answers from its own copy of the metadata, also when it has long been cut off from the
others. A backup or a mirror that believed it would undo all later changes. So topics, settings,
ACLs, quotas and users are read from one broker, which is the first of these that exists:

1. The controller. If that is no broker, as in Kafka, a broker that reaches it.
2. A broker that most of the brokers which it lists confirm: they answer, and list it too. This
   serves while the controller is down, with ZooKeeper, and for a user who may not ask for the
   controller. It is still *doubted* if no coordinator answers either.
3. Any broker, which is doubted.

A broker that lists no brokers knows nothing yet, as after a restart with ZooKeeper. It is never
read. `ClusterDescription.is_doubted` says what a copy takes from a doubted source.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from partitions.clients.kafka import (
    ANY,
    Address,
    Client,
    ClientConnection,
    ClientError,
    Destination,
    NodeDestination,
    cluster,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode

CONTROLLER_S: Final = 6.0
"""A broker has at most this long to name the controller. Without one, quorate gives up after five
seconds, and Kafka does not answer at all."""
_CANNOT_ASK: Final = (ErrorCode.CLUSTER_AUTHORIZATION_FAILED, ErrorCode.UNSUPPORTED_VERSION)


class _Report(NamedTuple):
    """What one broker knows of its cluster."""

    brokers: dict[int, Address]
    controller: int | None
    """The controller's id, if the broker was asked for it and has reached it."""


class CurrentBroker:
    """The broker from which a cluster is described. It is chosen at the first request.

    A choice only holds for one connection, because the broker may have restarted before the next.
    So a description that straddles a failure never passes to another broker unnoticed.
    """

    def __init__(self, client: Client) -> None:
        self.client = client.choosing_broker(self._chosen)
        """Sends to this broker what any broker could serve."""
        self.lacks_coordinators = False
        """Whoever lists the groups sets this if no coordinator has answered."""
        self._cluster = client
        self._choice: tuple[Address, ClientConnection] | None = None
        self._is_choosing = False
        self._lacks_controller = False
        self._lacks_majority = False

    @property
    def is_doubted(self) -> bool:
        """Return whether anything that was read since `forget` is probably out of date."""
        return self._lacks_controller and (self._lacks_majority or self.lacks_coordinators)

    def forget(self) -> None:
        """Drop the choice and all doubts. The caller has to drop what it has read."""
        self._choice = None
        self._lacks_controller = self._lacks_majority = self.lacks_coordinators = False

    async def _chosen(self) -> Address:
        # Other requests wait here, and not behind a DescribeQuorum that may stay unanswered.
        while self._is_choosing:
            await self._cluster.network.sleep(self._cluster.retry.backoff_s)
        if self._choice is None or self._choice[1].is_closed:
            self._is_choosing = True
            try:
                self._choice = await self._cluster.retrying(self._connect)
            finally:
                self._is_choosing = False
        return self._choice[0]

    async def _connect(self) -> tuple[Address, ClientConnection]:
        address = await self._choose()
        return address, await self._cluster.connect(address)

    async def _choose(self) -> Address:
        client = self._cluster
        brokers = _addresses(await _metadata(client, ANY, topics=[]))
        first = client.routes.in_turn()[0]
        try:
            return brokers.get(await _controller(client, first), first)
        except ClientError as error:
            may_ask = error.code not in _CANNOT_ASK
        # The first broker may be the only one that is cut off.
        works = {
            node: _report(client, address, asks_controller=may_ask and address != first)
            for node, address in sorted(brokers.items(), key=lambda item: item[1] != first)
        }
        answers = await client.gather(works)
        reports = {node: each for node, each in answers.items() if isinstance(each, _Report)}
        for node, report in reports.items():
            if report.controller is not None:
                client.routes.rotate_past(first)
                return report.brokers.get(report.controller, brokers[node])
        self._lacks_controller = True
        for node in reports:
            if _is_confirmed(node, reports):
                return brokers[node]
        self._lacks_majority = True
        client.routes.rotate_past(first)
        return next((brokers[node] for node in reports), first)


async def _report(client: Client, address: Address, *, asks_controller: bool) -> _Report:
    brokers = _addresses(await _metadata(client, address, topics=[]))
    try:
        return _Report(brokers, await _controller(client, address) if asks_controller else None)
    except ClientError:
        return _Report(brokers, None)


def _is_confirmed(node: int, reports: Mapping[int, _Report]) -> bool:
    """Return whether most of the brokers that `node` lists have answered, and list it too."""
    listed = reports[node].brokers
    confirming = [other for other in listed if other in reports and node in reports[other].brokers]
    return 2 * len(confirming) > len(listed)


async def _controller(client: Client, to: Destination) -> int:
    """Return the controller's id, or raise ClientError unless the controller itself answers.

    No other request may be sent meanwhile. It would fail with this one, if that stays unanswered.
    """
    timeout_s = min(client.timeout_s, CONTROLLER_S)
    quorum = await cluster.describe_quorum(client, to, timeout_s=timeout_s)
    for topic in quorum.topics:
        for partition in topic.partitions:
            if not partition.error_code and partition.leader_id >= 0:
                return partition.leader_id
    raise ClientError.of(quorum.error_code or ErrorCode.NOT_CONTROLLER)


def _addresses(metadata: wire.metadata.MetadataResponse) -> dict[int, Address]:
    return {broker.node_id: Address(broker.host, broker.port) for broker in metadata.brokers}


async def _metadata(
    client: Client, to: Destination, topics: list[wire.metadata.MetadataRequestTopic] | None
) -> wire.metadata.MetadataResponse:
    request = wire.metadata.MetadataRequest(topics=topics, allow_auto_topic_creation=False)
    response = await client.send(to, request, version=range(4, 14))
    if response.error_code:
        raise ClientError.of(response.error_code)
    if not response.brokers:
        text = "the broker lists no brokers, so it does not know its cluster yet"
        raise ClientError.of(ErrorCode.LEADER_NOT_AVAILABLE, text)
    client.routes.learn(response)
    return response


async def all_metadata(client: Client) -> wire.metadata.MetadataResponse:
    """Fetch the metadata of all topics with the client of a `CurrentBroker`."""
    return await client.retrying(lambda: _metadata(client, ANY, topics=None))


async def latest_metadata(client: Client) -> wire.metadata.MetadataResponse:
    """Fetch the metadata of all topics, from the controller if that is a broker, because other
    brokers may not know the newest topics yet. This suits a target, which is never doubted."""

    async def destination() -> Destination:
        known = client.routes.brokers or await client.brokers()
        try:
            controller = await _controller(client, ANY)
        except ClientError:
            return ANY
        is_broker = controller in known or controller in await client.brokers()
        return NodeDestination(controller) if is_broker else ANY

    async def attempt() -> wire.metadata.MetadataResponse:
        return await _metadata(client, await destination(), topics=None)

    return await client.retrying(attempt)
