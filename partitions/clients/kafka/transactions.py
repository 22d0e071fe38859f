"""Lists, describes and aborts the transactions of other clients.

A transaction is known in two places: to the coordinator of its transactional id, and to each
partition that has records of it. Consumers with `read_committed` stop at the first record of an
open transaction, until the coordinator has written a commit or abort marker to that partition. If
no coordinator knows the transaction, no marker will come: the transaction *hangs*.

All brokers are asked for the ids that they coordinate, because FindCoordinator would create the
topic `__transaction_state`.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from partitions.clients.kafka import coordinators, visibility
from partitions.clients.kafka.client import Client
from partitions.clients.kafka.errors import ClientError, results
from partitions.clients.kafka.routing import (
    LeaderDestination,
    NodeDestination,
    TopicPartition,
    by_topic,
)
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from raftlog.addresses import Address
from raftlog.time_slices import slices

ONGOING: Final = "Ongoing"
COMMITTING: Final = "PrepareCommit"
OPEN: Final = (ONGOING, COMMITTING, "PrepareAbort")
"""In the two Prepare states the outcome is decided, but not all partitions have the marker yet."""
_TOPIC: Final = "__transaction_state"
_IDS_AT_ONCE: Final = 500
_PARTITIONS_AT_ONCE: Final = 10
"""One DescribeProducers request names at most this many partitions. A partition has up to 10,000
producers, and a broker describes at most 100,000 per request."""


class DescribedTransaction(NamedTuple):
    """Describes a transactional id and its current transaction, as its coordinator reports them."""

    transactional_id: str
    state: str
    producer_id: int
    coordinator: int
    producer_epoch: int = -1
    timeout_ms: int = -1
    started_ms: int | None = None
    """In ms since 1970; None if no transaction is open."""
    partitions: tuple[TopicPartition, ...] = ()


class OpenTransaction(NamedTuple):
    """Describes an open transaction as one partition's leader knows it."""

    partition: TopicPartition
    start_offset: int
    """The offset of the transaction's first record in the partition."""
    producer_id: int
    producer_epoch: int
    coordinator_epoch: int
    last_ms: int
    """The timestamp of the producer's last batch in the partition."""


class Hanging(NamedTuple):
    """Holds the result of a search for open transactions that no coordinator knows."""

    found: list[OpenTransaction]
    coordinated: list[DescribedTransaction]
    """A search for hanging transactions first finds the producers with open transactions in some
    partitions. This has what the transaction coordinators know about those producers. An open
    transaction that is not covered here may be hanging."""
    coordinators: list[int]
    failures: dict[TopicPartition, ClientError]
    """The partitions that could not be searched."""


# --- at coordinators


async def list_transactions(
    client: Client, brokers: Mapping[int, Address], states: Iterable[str] = ()
) -> dict[int, list[DescribedTransaction] | ClientError]:
    """Return, by broker id, the transactional ids that are in one of `states`, or all if it is
    empty.

    Only open transactions have all fields filled in. If all brokers answer but some ids have no
    coordinator, there is an error with the key `coordinators.NO_LEADER`.
    """

    async def ask(node: int) -> list[DescribedTransaction]:
        listed = await _listed(client, node, brokers[node], states=sorted(states))
        names = [each.transactional_id for each in listed if each.state in OPEN]
        known = await _described(client, node, brokers[node], names)
        return [
            more
            if isinstance(more := known.get(each.transactional_id), DescribedTransaction)
            else each
            for each in listed
        ]

    leaderless = await coordinators.wait_for_leaders(client, _TOPIC)
    answers = await client.gather({node: ask(node) for node in sorted(brokers)})
    if not any(isinstance(each, ClientError) for each in answers.values()):
        answers.update(leaderless)
    return answers


async def describe(
    client: Client, brokers: Mapping[int, Address], names: Sequence[str]
) -> dict[str, DescribedTransaction | dict[int, ClientError]]:
    """Describe transactional ids by asking all these brokers.

    For an id that is not found, the value has the errors of the brokers that might coordinate it.
    An empty dict means that the id does not exist.
    """
    leaderless = await coordinators.wait_for_leaders(client, _TOPIC)
    asked = {node: _described(client, node, brokers[node], names) for node in sorted(brokers)}
    answers = await client.gather(asked)

    def of(name: str) -> DescribedTransaction | dict[int, ClientError]:
        errors = {}
        for node, answer in answers.items():
            said = answer if isinstance(answer, ClientError) else answer[name]
            if isinstance(said, DescribedTransaction):
                return said
            if said.code is not ErrorCode.NOT_COORDINATOR:
                errors[node] = said
        codes = [error.code for error in errors.values()]
        if ErrorCode.TRANSACTIONAL_ID_NOT_FOUND in codes:
            return {}
        return errors or leaderless

    return {name: of(name) for name in names}


async def of_producers(
    client: Client, producers: Collection[int]
) -> dict[int, DescribedTransaction]:
    """Return what the known brokers can tell of these producers' transactions, by producer id.

    Each broker is asked once, and one that fails is left out.
    """

    async def ask(node: int, to: Address) -> list[DescribedTransaction | ClientError]:
        request = wire.list_transactions.ListTransactionsRequest(
            producer_id_filters=sorted(producers)
        )
        names = [
            each.transactional_id for each in (await client.send(to, request)).transaction_states
        ]
        return list((await _described(client, node, to, names)).values())

    brokers = sorted(client.routes.brokers.items()) if producers else []
    answers = await client.gather({node: ask(node, to) for node, to in brokers})
    said = [each for some in answers.values() if isinstance(some, list) for each in some]
    return {each.producer_id: each for each in said if isinstance(each, DescribedTransaction)}


async def states_of(client: Client, producers: Collection[int]) -> dict[int, str]:
    """Return the states of these producers' transactions, by producer id.

    Each known broker is asked once. A producer is left out if its coordinator fails, or if the user
    may not describe its transactional id.
    """
    request = wire.list_transactions.ListTransactionsRequest(producer_id_filters=sorted(producers))
    return await _states(client, request)


async def committing(client: Client) -> set[int]:
    """Return the ids of the producers whose commit lacks markers, with the limits of
    `states_of`."""
    request = wire.list_transactions.ListTransactionsRequest(state_filters=[COMMITTING])
    return set(await _states(client, request))


async def _states(
    client: Client, request: wire.list_transactions.ListTransactionsRequest
) -> dict[int, str]:
    brokers = sorted(client.routes.brokers.items())
    answers = await client.gather({node: client.send(to, request) for node, to in brokers})
    return {
        each.producer_id: each.transaction_state
        for answer in answers.values()
        if not isinstance(answer, ClientError)
        for each in answer.transaction_states
    }


async def _listed(
    client: Client,
    node: int,
    to: Address,
    states: Sequence[str] = (),
    producers: Sequence[int] = (),
) -> list[DescribedTransaction]:
    request = wire.list_transactions.ListTransactionsRequest(
        state_filters=states, producer_id_filters=producers
    )
    return [
        DescribedTransaction(each.transactional_id, each.transaction_state, each.producer_id, node)
        for each in (await client.request(to, request)).transaction_states
    ]


async def _described(
    client: Client, node: int, to: Address, names: Sequence[str]
) -> dict[str, DescribedTransaction | ClientError]:
    found: dict[str, DescribedTransaction | ClientError] = {}
    for first in range(0, len(names), _IDS_AT_ONCE):
        some = names[first : first + _IDS_AT_ONCE]
        request = wire.describe_transactions.DescribeTransactionsRequest(transactional_ids=some)
        for each in (await client.send(to, request)).transaction_states:
            found[each.transactional_id] = (
                ClientError.of(each.error_code, address=to, api=request.API_KEY)
                if each.error_code
                else _transaction(each, node)
            )
    return found


def _transaction(
    each: wire.describe_transactions.TransactionState, node: int
) -> DescribedTransaction:
    return DescribedTransaction(
        each.transactional_id,
        each.transaction_state,
        each.producer_id,
        node,
        each.producer_epoch,
        each.transaction_timeout,
        each.transaction_start_time if each.transaction_state in OPEN else None,
        tuple(sorted(TopicPartition(t.topic, n) for t in each.topics for n in t.partitions)),
    )


async def fence_producer(client: Client, transaction: DescribedTransaction) -> None:
    """Bump a transactional id's epoch, which fences its producer and aborts its open transaction.

    The coordinator responds with CONCURRENT_TRANSACTIONS until the abort is complete.
    """
    request = wire.init_producer_id.InitProducerIdRequest(
        transactional_id=transaction.transactional_id, transaction_timeout=transaction.timeout_ms
    )
    await client.request(NodeDestination(transaction.coordinator), request, version=range(5))


# --- in partitions

_OpenByPartition = dict[TopicPartition, list[OpenTransaction] | ClientError]


async def open_transactions(
    client: Client, partitions: Iterable[TopicPartition]
) -> tuple[list[OpenTransaction], dict[TopicPartition, ClientError]]:
    """Return the open transactions in these partitions, and the errors of partitions that
    failed."""

    async def ask_for(leader: Address, some: Sequence[TopicPartition]) -> _OpenByPartition:
        topics = [
            wire.describe_producers.TopicRequest(name=name, partition_indexes=numbers)
            for name, numbers in by_topic(some).items()
        ]
        request = wire.describe_producers.DescribeProducersRequest(topics=topics)
        return {
            (at := TopicPartition(topic.name, part.partition_index)): _open_in(at, part)
            for topic in (await client.send(leader, request)).topics
            for part in topic.partitions
        }

    async def ask(leader: Address, own: list[TopicPartition]) -> _OpenByPartition:
        works = {some[0]: ask_for(leader, some) for some in slices(own, _PARTITIONS_AT_ONCE)}
        answers = results(await client.gather(works, until_error=True))
        return {at: each for answer in answers.values() for at, each in answer.items()}

    answers = await client.per_leader(sorted(partitions), ask)
    found = [each for some in answers.values() if isinstance(some, list) for each in some]
    return sorted(found), {p: e for p, e in answers.items() if isinstance(e, ClientError)}


def _open_in(
    partition: TopicPartition, part: wire.describe_producers.PartitionResponse
) -> list[OpenTransaction] | ClientError:
    if part.error_code:
        return ClientError.of(part.error_code, part.error_message)
    return [
        OpenTransaction(
            partition,
            each.current_txn_start_offset,
            each.producer_id,
            each.producer_epoch,
            each.coordinator_epoch,
            each.last_timestamp,
        )
        for each in part.active_producers
        if each.current_txn_start_offset >= 0
    ]


async def find_hanging(
    client: Client, partitions: Collection[TopicPartition] | None = None
) -> Hanging:
    """Find the open transactions that no coordinator knows, in these partitions or in all.

    A coordinator writes a transaction's markers before it forgets the partitions. So the partitions
    are asked before the coordinators, and once more afterwards: a transaction that was open both
    times, and unknown in between, hangs.

    Raises ClientError if a coordinator does not respond, or if transactional ids may be hidden from
    the user: the transaction of a hidden id would seem to hang.
    """
    hides_ids = await visibility.hides_transactional_ids(client)
    if hides_ids:
        raise _denied(
            ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, "DESCRIBE on all transactional ids"
        )
    metadata = await client.metadata()  # Asking for _TOPIC by name is a denial for most users.
    parts = [
        TopicPartition(topic.name or "", part.partition_index)
        for topic in metadata.topics
        for part in topic.partitions
    ]
    found, failures = await open_transactions(client, parts if partitions is None else partitions)
    if not found:
        return Hanging([], [], [], failures)
    leaders = await coordinators.leaders(client, metadata, _TOPIC, guesses=False)
    if leaders is None and await coordinators.may_exist(client, _TOPIC):
        raise _denied(ErrorCode.TOPIC_AUTHORIZATION_FAILED, f"DESCRIBE on the topic {_TOPIC}")
    nodes = set(leaders or ())
    brokers = {each.node_id: Address(each.host, each.port) for each in metadata.brokers}
    if not nodes <= brokers.keys():
        raise _unsure(f"a partition of {_TOPIC} has no leader")
    coordinated = await _coordinated(client, {node: brokers[node] for node in nodes}, found)
    owned = {(each.producer_id, partition) for each in coordinated for partition in each.partitions}
    lost = [each for each in found if (each.producer_id, each.partition) not in owned]
    again, more = await open_transactions(client, {each.partition for each in lost})
    still = {(each.partition, each.start_offset, each.producer_id) for each in again}
    lost = [each for each in lost if (each.partition, each.start_offset, each.producer_id) in still]
    if lost and hides_ids is None:
        raise _denied(
            ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
            "DESCRIBE on the cluster, to check in the ACLs that you have DESCRIBE on all "
            "transactional ids",
        )
    return Hanging(lost, coordinated, sorted(nodes), failures | more)


async def _coordinated(
    client: Client, coordinators: Mapping[int, Address], found: Iterable[OpenTransaction]
) -> list[DescribedTransaction]:
    """Ask all coordinators what they know about the producers of these open transactions."""
    producers = sorted({each.producer_id for each in found})

    async def ask(node: int, address: Address) -> list[DescribedTransaction]:
        listed = await _listed(client, node, address, producers=producers)
        names = [each.transactional_id for each in listed]
        return list(results(await _described(client, node, address, names)).values())

    try:
        asked = {node: ask(node, address) for node, address in sorted(coordinators.items())}
        return [each for some in results(await client.gather(asked)).values() for each in some]
    except ClientError as error:
        raise _unsure(str(error)) from error


def _denied(code: ErrorCode, permission: str) -> ClientError:
    text = f"to tell a hanging transaction from a live one, you need the permission {permission}"
    return ClientError.of(code, text)


def _unsure(reason: str) -> ClientError:
    text = f"a transaction coordinator does not respond, so it is unknown what hangs: {reason}"
    return ClientError.of(ErrorCode.COORDINATOR_NOT_AVAILABLE, text)


async def abort_hanging(client: Client, transaction: OpenTransaction) -> None:
    """Abort a hanging transaction in one partition, by having its leader write an abort marker."""
    topic, number = transaction.partition
    marker = wire.write_txn_markers.WritableTxnMarker(
        producer_id=transaction.producer_id,
        producer_epoch=transaction.producer_epoch,
        transaction_result=False,
        # -1: the producer has no marker there yet, so that no coordinator is excluded.
        coordinator_epoch=max(0, transaction.coordinator_epoch),
        topics=[
            wire.write_txn_markers.WritableTxnMarkerTopic(name=topic, partition_indexes=[number])
        ],
    )
    request = wire.write_txn_markers.WriteTxnMarkersRequest(markers=[marker])
    await client.request(LeaderDestination(topic, number), request, version=range(2))
