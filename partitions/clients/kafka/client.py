"""The client, which finds the right broker and API version for a request, and retries it.

`request` is `send` inside `retrying`. `send` finds the broker, and `_exchange` talks to it.
"""

from collections import Counter, deque
from collections.abc import Awaitable, Callable, Container, Coroutine, Iterable, Mapping, Sequence
from contextlib import ExitStack, suppress
from copy import copy
from dataclasses import replace
from functools import partial
from typing import Any, Final

from partitions.clients.kafka.errors import UNDECIDED, ClientError, FailureStage, message_of
from partitions.clients.kafka.network import ClientConnection, Network
from partitions.clients.kafka.pipeline import IN_FLIGHT_MAX, NotSent
from partitions.clients.kafka.retry import READS, RetryPolicy, may_overlap
from partitions.clients.kafka.routing import (
    ANY,
    CONTROLLER,
    CoordinatorDestination,
    Destination,
    LeaderDestination,
    NodeDestination,
    RoutedBroker,
    RoutingTable,
    TopicPartition,
    why_no_leader,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.wire import ApiKey
from partitions.protocol.wire.apikeys import OWN_SOFTWARE
from raftlog.addresses import NO_ADDRESS, Address

type Batched[K, T] = Callable[[Address, list[K]], Coroutine[Any, Any, Mapping[K, T | ClientError]]]
"""A Batched function sends one request for several items to a broker, and returns a result for
each."""
Version = int | range | None
"""An int selects exactly that API version. A range selects the highest version in it that both
sides support, and None the highest of all."""

TIMEOUT_S: Final = 30.0
ALL_ERRORS: Final = range(-(2**15), 2**15)
"""Pass this as `accept` to `Client.request` to get a response back with its error codes, such as
one for each topic, instead of an exception. Only the codes that the retry policy retries are still
treated as failures."""
_BROKEN: Final = (OSError, wire.MalformedFrame, ClientError)
_RETRIABLE: Final = frozenset(code for code in ErrorCode if code.retriable)
_BREAKS_UNTIL_ALONE: Final = 2
"""Once a request has lost this many connections to a broker, no requests to that broker overlap
until its retries end. Requests that fail together are retried together, so they would otherwise
break each new connection in the same way. One break is usually a restart."""
_KEYS_MAX: Final = 5000
"""One FindCoordinator request has at most this many keys."""
_METADATA_VERSIONS: Final = range(4, 14)
"""Metadata before version 4 is not used, because it cannot turn off automatic topic creation."""
_NAMED_VERSION: Final = 3
"""The first version of ApiVersions in which the client names its software."""


class Client:
    """Sends requests to one cluster, over one connection per broker. Methods raise ClientError."""

    def __init__(
        self,
        network: Network,
        bootstrap: Sequence[Address],
        *,
        timeout_s: float = TIMEOUT_S,
        retry: RetryPolicy | None = None,
        versions: Mapping[ApiKey, int] | None = None,
        logs_in: bool = False,
    ) -> None:
        """`timeout_s` limits each connect and each response, and by default also the time for
        retries.

        `versions` pins the versions of some APIs, so that brokers are not asked which they support.
        `logs_in` tells the client's users that `network` has credentials.
        """
        if not bootstrap:
            raise ValueError("a client needs the address of a broker")
        self.network = network
        self.timeout_s = timeout_s
        self.retry = retry or RetryPolicy(timeout_s)
        self.versions = versions or {}
        self.logs_in = logs_in
        self.routes = RoutingTable(bootstrap)
        self._connections: dict[Address, ClientConnection] = {}
        self._offered: dict[ClientConnection, dict[int, range]] = {}
        """The versions that each connection's broker supports, by API key."""
        self._without_overlap: list[Address] = []
        """Has a broker once for each running retry that has reached `_BREAKS_UNTIL_ALONE` there."""
        self._has_connected = False
        self._brokers_forward = True
        """While this is True, requests for the controller are sent to any broker, which forwards
        them. It becomes False when a broker responds with NOT_CONTROLLER."""
        self._choose_broker: Callable[[], Awaitable[Address]] | None = None

    @property
    def broker_timeout_ms(self) -> int:
        """Return the value for a request's `timeout` field, two thirds of the client's own timeout.

        The broker then times out first, and can report the reason.
        """
        return min(round(self.timeout_s * 2000 / 3), 2**31 - 1)

    def retrying_briefly(self, limit_s: float) -> Client:
        """Return a client that shares this one's connections, and retries for at most `limit_s`."""
        brief = copy(self)
        brief.retry = self.retry._replace(timeout_s=min(limit_s, self.retry.timeout_s))
        return brief

    def choosing_broker(self, choose: Callable[[], Awaitable[Address]]) -> Client:
        """Return a client that shares this one's connections, and calls `choose` for the address of
        each request that any broker can serve."""
        choosing = copy(self)
        choosing._choose_broker = choose
        return choosing

    @property
    def is_receiving_records(self) -> bool:
        """Return whether a Fetch response is arriving. A pause of one timeout ends it."""
        return any(each.is_receiving_records for each in list(self._connections.values()))

    def close(self) -> None:
        """Close all connections. A later request opens a new one."""
        for connection in list(self._connections.values()):
            connection.close()

    # --- requests

    async def request[R: wire.Response](
        self,
        to: Destination,
        request: wire.Request[R],
        *,
        version: Version = None,
        accept: Container[int] = (),
        idempotent: bool = False,
        wait_s: float = 0,
        timeout_s: float | None = None,
    ) -> R:
        """Send a request with retries, and return the response.

        The first error code in the response that is not in `accept` is raised as ClientError. Set
        `idempotent` if it does no harm when the request takes effect twice. Like a read, it may
        then overlap with others. `wait_s` is how long the broker may delay its response, in
        addition to the timeout.
        """

        async def attempt() -> R:
            address, response = await self._send(
                to, request, version, timeout_s, wait_s, idempotent
            )
            for code in wire.error_finder(request.API_KEY)(response):
                if code not in accept or (accept is ALL_ERRORS and code in self.retry.codes):
                    message = message_of(response, code)
                    error = ClientError.of(code, message, address, api=request.API_KEY)
                    error.unknown = error.code in UNDECIDED and request.API_KEY not in READS
                    raise error
            return response

        return await self.retrying(attempt, idempotent=idempotent)

    async def send[R: wire.Response](
        self,
        to: Destination,
        request: wire.Request[R],
        *,
        version: Version = None,
        idempotent: bool = False,
        wait_s: float = 0,
        timeout_s: float | None = None,
    ) -> R:
        """Send a request once, without retries. The response may contain error codes."""
        return (await self._send(to, request, version, timeout_s, wait_s, idempotent))[1]

    async def retrying[T](
        self, attempt: Callable[[], Awaitable[T]], *, idempotent: bool = False
    ) -> T:
        """Call `attempt` until it succeeds or the retry policy gives up, and then raise its last
        error.

        That error is marked `unknown` if any attempt may have taken effect. After such an attempt,
        there is a retry only if `idempotent` is set.
        """
        retry, network = self.retry, self.network
        deadline_s = network.now_s() + retry.timeout_s
        unknown = False
        breaks = Counter[Address]()
        with ExitStack() as at_end:
            while True:
                try:
                    return await attempt()
                except ClientError as error:
                    unknown = error.unknown = unknown or error.unknown
                    if not self._may_retry(error) or (unknown and not idempotent):
                        raise
                    for address in _without_response(error):
                        breaks[address] += 1
                        if breaks[address] == _BREAKS_UNTIL_ALONE:
                            self._without_overlap.append(address)
                            at_end.callback(self._without_overlap.remove, address)
                    await network.sleep(retry.backoff_s)
                    if network.now_s() >= deadline_s:
                        raise
                    if not error.causes:  # else it is the turn of another one already
                        self.routes.rotate()

    def _may_retry(self, error: ClientError) -> bool:
        retry = self.retry
        has_cluster = self._has_connected or retry.wait_for_cluster
        return retry.timeout_s > 0 and has_cluster and error.code in retry.codes

    async def _send[R: wire.Response](
        self,
        to: Destination,
        request: wire.Request[R],
        version: Version,
        timeout_s: float | None,
        wait_s: float,
        idempotent: bool,
    ) -> tuple[Address, R]:
        """Send a request once, and return the broker's address and its response.

        If a failure suggests that `to`, such as a partition's leader, is now another broker, the
        cached broker is dropped.
        """
        alone = not may_overlap(request, idempotent=idempotent, wait_s=wait_s)
        exchange = partial(
            self._exchange, request, version, timeout_s or self.timeout_s, wait_s, alone=alone
        )
        if addresses := self._any_brokers(to):
            if self._choose_broker is None:
                address, response = await self._with_any(addresses, exchange)
            else:
                address, response = await self._with_chosen(self._choose_broker, exchange)
        else:
            address = to if isinstance(to, Address) else (await self.look_up(to)).address
            try:
                response = await exchange(address)
            except ClientError:
                self.forget(to)
                raise
        codes = wire.error_finder(request.API_KEY)(response)
        if not _RETRIABLE.isdisjoint(codes):
            self.forget(to)
        if ErrorCode.NOT_CONTROLLER in codes:
            self._brokers_forward = False
        return address, response

    async def _with_any[T](
        self, addresses: Sequence[Address], exchange: Callable[[Address], Awaitable[T]]
    ) -> tuple[Address, T]:
        """Call `exchange` with one address after the other, and return the first address that
        responds, with its result.

        If a write has failed with an unknown outcome, no further address is tried, and the error is
        raised.
        """
        causes = []
        for address in addresses:
            try:
                return address, await exchange(address)
            except ClientError as error:
                if error.failure is FailureStage.ERROR_CODE:
                    raise
                causes.append(error)
                self.routes.rotate_past(address)
                if error.unknown:
                    break
        raise ClientError.of_all(causes)

    async def _with_chosen[T](
        self, choose: Callable[[], Awaitable[Address]], exchange: Callable[[Address], Awaitable[T]]
    ) -> tuple[Address, T]:
        """Call `exchange` with the chosen broker, and return its address with the result.

        If it does not respond, a second one is chosen, because no time may be left for a retry.
        """
        address = await choose()
        try:
            return address, await exchange(address)
        except ClientError as error:
            if error.failure is FailureStage.ERROR_CODE or error.unknown:
                raise
        self.routes.rotate_past(address)
        return await self._with_any([await choose()], exchange)

    def _any_brokers(self, to: Destination) -> Sequence[Address]:
        """If any broker can serve a request for `to`, return the addresses to try, in order. Return
        none if `to` means one particular broker, such as a partition's leader."""
        is_any = to is ANY or (to is CONTROLLER and self._brokers_forward)
        return self.routes.in_turn() if is_any else ()

    # --- one broker

    async def _exchange[R: wire.Response](
        self,
        request: wire.Request[R],
        version: Version,
        timeout_s: float,
        wait_s: float,
        address: Address,
        *,
        alone: bool = False,
    ) -> R:
        key = request.API_KEY
        chosen = await self._version(address, key, version, timeout_s)
        connection = await self._connect(address, timeout_s)
        alone = alone or address in self._without_overlap
        try:
            return await connection.request(request, chosen, timeout_s + wait_s, alone)
        except _BROKEN as broken:
            connection.close()
            cause = broken.cause if isinstance(broken, NotSent) else broken
            error = ClientError.broken(cause, FailureStage.NO_RESPONSE, address, timeout_s + wait_s)
            error.unknown = key not in READS and not isinstance(broken, NotSent)
            raise error from cause

    async def connect(self, to: Destination) -> ClientConnection:
        """Return an open connection to a broker. Finding the broker is retried, but connecting is
        not."""
        try:
            return await self._connect(await self.locate(to), self.timeout_s)
        except ClientError:
            self.forget(to)
            raise

    async def _connect(self, address: Address, timeout_s: float) -> ClientConnection:
        if address == NO_ADDRESS:
            reason = "it has not registered since the cluster was restored or recovered"
            raise ClientError(reason, FailureStage.UNREACHABLE, address=address)
        connection = self._connections.get(address)
        if connection is not None and connection.is_closed:
            self._offered.pop(connection, None)
            self._connections.pop(address, None)
            connection = None
        if connection is None:  # another thread may be making one too
            connection = self._connections.setdefault(address, self.network.connection(address))
        try:
            await connection.open(timeout_s)
        except _BROKEN as cause:
            connection.close()
            raise ClientError.broken(cause, FailureStage.UNREACHABLE, address, timeout_s) from cause
        self._has_connected = True
        return connection

    async def version(self, to: Destination, key: ApiKey, wanted: Version = None) -> int:
        """Return the API version that a request to this destination would use.

        Finding the broker is retried, but asking it for its versions is not.
        """
        return await self._version(await self.locate(to), key, wanted, self.timeout_s)

    async def _version(
        self, address: Address, key: ApiKey, wanted: Version, timeout_s: float
    ) -> int:
        if isinstance(wanted, int):
            return wanted
        fixed = self.versions.get(key)
        if fixed is not None and (wanted is None or fixed in wanted):
            return fixed
        connection = await self._connect(address, timeout_s)
        offered = self._offered.get(connection)
        if offered is None:
            request = wire.api_versions.ApiVersionsRequest()
            response = await self._exchange(request, 0, timeout_s, 0, address)
            offered = self._offered[connection] = _ranges(response)
        if key.is_own and key not in offered:
            offered.update(await self._own_versions(address, offered, timeout_s))
        theirs = offered.get(key, range(0))
        ours = [each for each in wanted or theirs if wire.supports(key, each)]
        common = [each for each in ours if each in theirs]
        if not common:
            name = key.name.title().replace("_", "")
            lacks = f"only has versions {theirs[0]} to {theirs[-1]} of" if theirs else "lacks"
            why = ": it is not quorate, or an earlier release" if key.is_own else ""
            raise ClientError.of(
                ErrorCode.UNSUPPORTED_VERSION, f"the broker {lacks} {name}{why}", address
            )
        return max(common)

    async def _own_versions(
        self, address: Address, offered: Mapping[int, range], timeout_s: float
    ) -> dict[int, range]:
        """Ask a broker for its versions of quorate's own APIs.

        A quorate broker only lists them to a client that gives quorate's software name. Other
        brokers ignore the name, so that the ranges stay empty.
        """
        own: dict[int, range] = {key: range(0) for key in ApiKey if key.is_own}
        if _NAMED_VERSION in offered.get(ApiKey.API_VERSIONS, ()):
            request = wire.api_versions.ApiVersionsRequest(
                client_software_name=OWN_SOFTWARE, client_software_version="1"
            )
            own |= _ranges(await self._exchange(request, _NAMED_VERSION, timeout_s, 0, address))
        return own

    # --- several requests at once

    async def gather[K, T](
        self,
        works: Mapping[K, Coroutine[Any, Any, T]],
        *,
        at_once: int = IN_FLIGHT_MAX,
        until_error: bool = False,
    ) -> dict[K, T | ClientError]:
        """Run coroutines concurrently, and return the result or the ClientError of each under its
        key. At most `at_once` run at a time.

        With `until_error`, none begins after one has raised or returned an error, and the result
        lacks those. So a silent broker costs one timeout, however many coroutines need it.
        """
        waiting, done = deque(works.items()), dict[K, T | ClientError]()
        has_stopped = False

        async def serve() -> None:
            nonlocal has_stopped
            while not has_stopped:
                try:
                    key, work = waiting.popleft()
                except IndexError:
                    return
                done[key] = await _caught(work)
                if until_error and isinstance(done[key], Exception):
                    has_stopped = True

        servers = [serve() for _ in range(min(at_once, len(works)))]
        try:
            if len(servers) == 1:
                await servers[0]
            else:
                await self.network.gather(servers)
        finally:
            with suppress(IndexError):  # some may not have begun
                while True:
                    waiting.popleft()[1].close()
        return {key: done[key] for key in works if key in done}

    async def per_leader[T](
        self, partitions: Iterable[TopicPartition], work: Batched[TopicPartition, T]
    ) -> dict[TopicPartition, T | ClientError]:
        """Call `work` concurrently for each leader, with that leader's partitions.

        `work` makes one attempt. It is called again for the partitions that have failed, so it must
        be idempotent. The result has a value or an error for each partition.
        """
        routes = {partition: LeaderDestination(*partition) for partition in partitions}
        return await self._per_broker(routes, self._leaders, work)

    async def per_coordinator[T](
        self, groups: Iterable[str], work: Batched[str, T]
    ) -> dict[str, T | ClientError]:
        """Call `work` concurrently for each coordinator, with that coordinator's groups.

        `work` is called again for the groups that have failed, so it must be idempotent.
        """
        routes = {group: CoordinatorDestination(group) for group in groups}
        return await self._per_broker(routes, self._coordinators, work)

    async def _per_broker[K, D: (LeaderDestination, CoordinatorDestination), T](
        self,
        routes: Mapping[K, D],
        look_up: Callable[[list[D]], Awaitable[list[RoutedBroker | ClientError]]],
        work: Batched[K, T],
    ) -> dict[K, T | ClientError]:
        found: dict[K, T | ClientError] = {}
        missing, unknown = list(routes), set[K]()

        async def attempt() -> None:
            led: dict[Address, list[K]] = {}
            brokers = await look_up([routes[key] for key in missing])
            text = "the response lacks the requested partition or group"
            lacking = ClientError.of(ErrorCode.UNKNOWN_SERVER_ERROR, text)
            for key, broker in zip(missing, brokers, strict=True):
                if isinstance(broker, ClientError):
                    found[key] = broker
                else:
                    found[key] = lacking
                    led.setdefault(broker.address, []).append(key)
            done = await self.gather({address: work(address, own) for address, own in led.items()})
            for address, result in done.items():
                if isinstance(result, ClientError):
                    found.update(dict.fromkeys(led[address], result))
                else:
                    found.update(result)
            errors = {key: e for key in missing if isinstance(e := found[key], ClientError)}
            unknown.update(key for key, error in errors.items() if error.unknown)
            for key, error in errors.items():
                if error.retriable:
                    self.forget(routes[key])
            missing[:] = [key for key, error in errors.items() if self._may_retry(error)]
            if missing:
                raise replace(errors[missing[0]])  # a copy: `retrying` changes it

        with suppress(ClientError):  # it is among the results
            await self.retrying(attempt, idempotent=True)
        failed = {key: e for key in unknown if isinstance(e := found[key], ClientError)}
        return found | {key: replace(error, unknown=True) for key, error in failed.items()}

    # --- finding brokers

    async def metadata(
        self, topics: Iterable[str] | None = None, to: Destination = ANY
    ) -> wire.metadata.MetadataResponse:
        """Fetch the metadata of the brokers and of these topics, or of all topics for None.

        Topics and partitions in the response may have error codes.
        """
        names = None if topics is None else list(topics)
        return await self.retrying(partial(self._metadata, names, to))

    async def brokers(self) -> dict[int, Address]:
        """Return the addresses of the running brokers, by id."""
        return {b.node_id: Address(b.host, b.port) for b in (await self.metadata([])).brokers}

    async def locate(self, to: Destination) -> Address:
        """Resolve a destination, such as a partition's leader, to a broker's address, with
        retries."""
        if isinstance(to, Address):
            return to
        return (await self.retrying(partial(self.look_up, to))).address

    async def leader(self, partition: TopicPartition) -> int:
        """Return the broker id of a partition's leader, from the cache if it is known."""
        return (await self.retrying(partial(self.look_up, LeaderDestination(*partition)))).node

    async def coordinator(self, of: CoordinatorDestination) -> int:
        """Return the broker id of the coordinator of a group or a transactional id."""
        return (await self.retrying(partial(self.look_up, of))).node

    async def topic_id(self, topic: str) -> bytes:
        """Return a topic's id as of the last metadata lookup, which is made now if there was
        none."""
        if topic not in self.routes.topic_ids:
            metadata = await self.metadata([topic])
            if topic not in self.routes.topic_ids:
                raise why_no_leader(metadata, LeaderDestination(topic, 0))
        return self.routes.topic_ids[topic]

    def forget(self, to: Destination) -> None:
        """Forget which broker `to` (such as a partition's leader) is, so that the next request
        looks it up again."""
        self.routes.known.pop(to, None)

    async def look_up(self, to: Destination) -> RoutedBroker:
        """Return the broker for a destination, from the cache or else by one lookup without
        retries."""
        if broker := self.routes.known.get(to):
            return broker
        if isinstance(to, LeaderDestination | CoordinatorDestination):
            finding = (
                self._leaders([to])
                if isinstance(to, LeaderDestination)
                else self._coordinators([to])
            )
            (found,) = await finding
            if isinstance(found, ClientError):
                raise found
            return found
        await self._metadata([], ANY)
        if to is ANY:
            return RoutedBroker(-1, self.routes.in_turn()[0])
        if broker := self.routes.known.get(to):
            return broker
        if isinstance(to, NodeDestination):
            raise ClientError.of(ErrorCode.BROKER_NOT_AVAILABLE, f"broker {to.id} is not running")
        raise ClientError.of(ErrorCode.NOT_CONTROLLER, "the cluster has no controller")

    async def _leaders(self, leaders: list[LeaderDestination]) -> list[RoutedBroker | ClientError]:
        """Find the leaders of partitions, with one Metadata request for all that are not cached."""
        found = [self.routes.known.get(each) for each in leaders]
        topics = [each.topic for each, broker in zip(leaders, found, strict=True) if broker is None]
        if not topics:
            return list(filter(None, found))
        metadata = await _caught(self._metadata(dict.fromkeys(topics), ANY))
        return [
            self.routes.known.get(each)
            or broker
            or (metadata if isinstance(metadata, ClientError) else why_no_leader(metadata, each))
            for each, broker in zip(leaders, found, strict=True)
        ]

    async def _metadata(
        self, topics: Iterable[str] | None, to: Destination
    ) -> wire.metadata.MetadataResponse:
        request = wire.metadata.MetadataRequest(topics=None, allow_auto_topic_creation=False)
        if topics is not None:
            request.topics = [wire.metadata.MetadataRequestTopic(name=name) for name in topics]
        response = await self.send(to, request, version=_METADATA_VERSIONS)
        if response.error_code:
            raise ClientError.of(response.error_code)
        self.routes.learn(response)
        return response

    async def _coordinators(
        self, wanted: list[CoordinatorDestination]
    ) -> list[RoutedBroker | ClientError]:
        """Return the broker of each group coordinator or transaction coordinator in `wanted`, which
        must not mix the two kinds. Those that are not cached are looked up with as few
        FindCoordinator requests as possible."""
        known = self.routes.known
        found: dict[str, RoutedBroker | ClientError] = {
            of.key: known[of] for of in wanted if of in known
        }
        while keys := [of.key for of in wanted if of.key not in found][:_KEYS_MAX]:
            kind = wanted[0].type
            request = wire.find_coordinator.FindCoordinatorRequest(
                key_type=kind, key=keys[0], coordinator_keys=keys
            )
            response = await _caught(self.send(ANY, request, version=range(1, 7)))
            if isinstance(response, ClientError):
                return [found.get(of.key, response) for of in wanted]
            by_key = {each.key: each for each in response.coordinators}
            for key in keys if by_key else keys[:1]:  # before version 4, there is only one
                said = by_key.get(key, response)
                if said.error_code or not said.host:
                    message = said.error_message or f"{key!r} has no coordinator"
                    code = said.error_code or ErrorCode.COORDINATOR_NOT_AVAILABLE
                    found[key] = ClientError.of(code, message)
                else:
                    broker = RoutedBroker(said.node_id, Address(said.host, said.port))
                    found[key] = known[CoordinatorDestination(key, kind)] = broker
        return [found[of.key] for of in wanted]


def _ranges(response: wire.api_versions.ApiVersionsResponse) -> dict[int, range]:
    return {api.api_key: range(api.min_version, api.max_version + 1) for api in response.api_keys}


def _without_response(error: ClientError) -> list[Address]:
    """Return the brokers whose open connections have ended before the response."""
    tried = error.causes or (error,)
    return [e.address for e in tried if e.address and e.failure is FailureStage.NO_RESPONSE]


async def _caught[T](work: Awaitable[T]) -> T | ClientError:
    try:
        return await work
    except ClientError as error:
        return error
