"""Lets a partition's leader check with the transaction coordinator that the partition is part of a
producer's open transaction, before it accepts the first records of that transaction.

Brokers use this internal RPC for the check:

    admit_to_transaction  [transactional id, producer id, epoch, adds, [[topic, partition], ...]]
                          ->  error

If `adds` is true, the coordinator adds the partitions to the transaction (KIP-890, part 2).
Otherwise the client must have added them, and the coordinator only verifies that (part 1).
"""

from collections.abc import Iterable
from typing import Any

from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from partitions.broker.coordinators.runtime.coordinator_calls import CoordinatorCalls
from partitions.broker.coordinators.runtime.coordinators import ID_BYTES_MAX, Leaders
from partitions.broker.coordinators.runtime.open_changes import Producer
from partitions.broker.coordinators.runtime.state import Done
from partitions.broker.coordinators.transactions.coordinators import TransactionCoordinators
from partitions.broker.coordinators.transactions.markers import PARTITION
from partitions.broker.coordinators.transactions.transaction import TopicPartition
from partitions.protocol.errors import ErrorCode, KafkaError
from raftlog.cbor_schema import BOOL, Int, Items, Text, tuple_of
from raftlog.types import ReplicaId

OPERATION = "admit_to_transaction"
_ARGUMENTS = tuple_of(
    transactional_id=Text(ID_BYTES_MAX),
    producer_id=Int(),
    producer_epoch=Int(),
    adds=BOOL,
    partitions=Items(PARTITION, high=100_000),
)


class TransactionAdmission:
    """Both ends of the call that checks a producer with its transaction coordinator."""

    def __init__(
        self,
        rpc: Rpc,
        leaders: Leaders,
        coordinators: TransactionCoordinators,
    ) -> None:
        self._calls = CoordinatorCalls(rpc, leaders, coordinators)
        self._coordinators = coordinators
        rpc.serve(OPERATION, _ARGUMENTS, self._serve)

    def ask(
        self,
        transactional_id: str,
        producer: Producer,
        partitions: Iterable[TopicPartition],
        *,
        adds: bool,
        done: Done,
    ) -> None:
        """Call `done` with NONE if these partitions are part of the producer's open transaction, or
        else with the error. With `adds`, the coordinator adds them first."""
        arguments = [transactional_id, *producer, adds, list(map(list, partitions))]
        self._calls.call(transactional_id, OPERATION, arguments, done, failed=done)

    def _serve(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        name, producer_id, epoch, adds, partitions = arguments

        def done(error: ErrorCode) -> None:
            on_answer(RpcAnswer(int(error)))

        try:
            coordinator = self._coordinators.find(name)
        except KafkaError as error:
            done(error.code)
            return
        if adds:
            coordinator.add_partitions(name, Producer(producer_id, epoch), partitions, None, done)
        else:
            coordinator.check_partitions(name, Producer(producer_id, epoch), partitions, done)
