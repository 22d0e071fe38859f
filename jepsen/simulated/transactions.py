"""Defines a simulated Kafka client that runs on virtual time, and does its sends in Kafka
transactions."""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from itertools import groupby
from operator import itemgetter
from random import Random
from typing import Any, Final, NamedTuple

from jepsen.clients.client import Failed, Unknown
from jepsen.clients.members import WorkloadGroup, WorkloadMember
from jepsen.simulated.client import (
    ONCE_US,
    PARTITION_OF_KEY,
    PARTITIONS,
    SEND_US,
    SEQUENCES,
    raise_refusal,
)
from jepsen.simulated.member import MemberClient
from partitions.broker.coordinators.transactions.transaction import LAST_EPOCH
from partitions.clients.kafka import ClientError
from partitions.protocol.errors import ErrorCode
from partitions.testing.tasks import within
from partitions.testing.transactions import SimCommitter, TransactionalProducer

TIMEOUT_MS: Final = 3_000
"""After this time, the coordinator aborts an abandoned transaction."""
LIMIT_US: Final = 5_000_000
"""If a commit or abort takes longer than this, its outcome is recorded as unknown and a new client
takes over. The old client still goes on with the transaction, as a zombie."""
RECORDS_MAX: Final = 30
"""A batch has at most this many records, so a large transaction writes several to a partition."""
KILLED_AT, PAUSED_AT, ABORTED_AT = 0.003, 0.006, 0.05
"""The cumulative probabilities that a transaction's client is killed, is paused, or aborts on
purpose."""
IMPATIENT: Final = 0.03
"""The probability that a client does not wait for the outcome of its commit or abort. A new client
then takes over, while the old transaction may still commit."""
IMPATIENT_US_MAX: Final = 5_000
KEEPS_EPOCH: Final = 0.75
"""The share of the producers without KIP-890 that behave like librdkafka."""
GIVES_UP: Final = 0.3
"""The probability that such a producer aborts a transaction instead of retrying its writes."""
STALL_CHANCE: Final = 0.1
REUSED_SEQUENCES: Final = ErrorCode.UNKNOWN_PRODUCER_ID
"""Tells a producer to abort and take a new epoch. No anomaly if it has reused sequence numbers."""
KILLED: Final = Unknown("killed")
ON_PURPOSE: Final = Failed("on purpose")
COMMITTED: Final = Exception("committed")
PAUSED_US_MAX: Final = 8_000_000
STABLE_US: Final = 50_000
"""A consumer waits this long before it repeats an offset fetch that failed with
UNSTABLE_OFFSET_COMMIT, because an open transaction has pending offsets."""
STABLE_TIMES_MAX: Final = 100
EXCLUDED: Final = frozenset(
    [
        ErrorCode.PRODUCER_FENCED,
        ErrorCode.INVALID_PRODUCER_EPOCH,
        ErrorCode.UNKNOWN_MEMBER_ID,
        ErrorCode.ILLEGAL_GENERATION,
        ErrorCode.REBALANCE_IN_PROGRESS,
    ]
)
"""A producer gets these errors when it was fenced, or when its consumer group has rebalanced. They
are no anomaly."""
TIMED_OUT: Final = ErrorCode.INVALID_TXN_STATE
"""No anomaly if the transaction may already be over, because it timed out or the client's successor
aborted it. A produce request gets it if the transaction ends while the partition verifies it, and,
as in Kafka, so does a commit that arrives just after the abort."""
OLD_EPOCH: Final = LAST_EPOCH - 100
"""From this epoch on, a producer's successors may use up the epochs within a run. The transactional
id then gets a new producer id, and as in Kafka the former one gets INVALID_PRODUCER_ID_MAPPING."""


class _Offsets(NamedTuple):
    """The consumer offsets to commit in a transaction (`ends`), and the identity of the group
    member that commits them (`who`)."""

    who: SimCommitter
    ends: Mapping[tuple[str, int], int]


class SimTransactionClient(MemberClient):
    """A simulated client whose operations `send`, `copy` and `txn` are transactions, and whose
    polls see only committed records.

    Some clients are killed before the end of a transaction, and some paused, possibly until another
    one has taken their place. Some transactions are aborted on purpose, and some clients do not
    wait for the outcome.

    Some behave like librdkafka without KIP-890: they abort while writes are unanswered, keep their
    epoch, and reuse those sequence numbers. Their requests also stall, and arrive late.
    """

    _producer: TransactionalProducer

    def __init__(self, group: WorkloadGroup, *how: Any) -> None:
        """Create a transactional client for this consumer group. `how` holds the arguments of
        `QueueClient`."""
        super().__init__(group, *how)
        self._idempotent, self._producer.patience_us = True, SEND_US
        self._reader.read_committed = True
        self._patience = Random(f"patience/{self._cluster.seed}/{self._producer.address}")
        self._stale = True
        """If True, the producer gets a new epoch before its next transaction."""
        self._replaced = False
        self._has_reused_sequences = False
        self._writes_us = SEND_US
        """How long the current transaction retries its batches and offsets."""
        self._offsets: _Offsets | None = None
        """The consumer offsets to commit with the current transaction, if any."""
        self._before: dict[int, int] = {}
        """The consumer's positions before the transaction, to which an abort rewinds it."""

    def _new_producer(self, number: int) -> TransactionalProducer:
        """Create a producer. One with an odd `number` has the transactional id of its predecessor,
        and so fences it."""
        cluster = self._cluster
        self._fate = Random(f"transactions/{cluster.seed}/{cluster.new_address()}")
        version = self._fate.choice((1, 2))
        name = f"client-{number}" if number % 2 else f"client-{self._fate.random()}"
        producer = cluster.transactional_producer(name, version, TIMEOUT_MS)
        self._keeps_epoch = version == 1 and self._fate.random() < KEEPS_EPOCH
        producer.network.stall_chance = STALL_CHANCE if self._keeps_epoch else 0
        return producer

    async def invoke(self, f: str, value: Any) -> Any:
        if f in ("assign", "subscribe", "poll"):
            return await super().invoke(f, value)
        await self._begin()
        problem: Exception | None = None
        done = None
        try:
            done = await (self._run(value) if f == "txn" else super().invoke(f, value))
        except (Failed, Unknown) as error:
            problem = error
        ending = self._cluster.spawn(self._end(problem))
        waits = self._patience.random() > IMPATIENT
        limit_us = LIMIT_US if waits else self._patience.randrange(IMPATIENT_US_MAX)
        if await within(self._cluster.reactor, ending, limit_us) is None:
            self._replaced = True
            raise Unknown("paused" if waits else "did not wait for the outcome")
        if isinstance(ending.value, Failed):
            for key, end in self._before.items():
                del self._consumer.values[key][end:]
        if ending.value is not COMMITTED:
            raise type(ending.value)(str(ending.value))  # the constants must not collect tracebacks
        return done

    async def _begin(self) -> None:
        producer = self._producer
        self._offsets, self._before = None, {}
        self._began_us = self._cluster.reactor.now_us()
        gives_up = self._keeps_epoch and self._fate.random() < GIVES_UP
        self._writes_us = ONCE_US if gives_up else SEND_US
        if self._stale or (producer.is_unsure and not self._keeps_epoch):
            try:
                await producer.start()
            except ClientError as error:
                raise (Failed(str(error)) if error.retriable else self._lost(error)) from error
            self._stale = False
        if producer.identity != self._identity:
            self._identity = producer.identity
            self._sequences = dict.fromkeys(range(PARTITIONS), 0)
            self._has_reused_sequences = False

    async def _run(self, parts: list[Any]) -> list[Any]:
        done = []
        for what, some in groupby(parts, itemgetter(0)):
            if what == "send":
                done += await self._send(list(some))
            else:
                done += [await self._poll() for _ in some]
        return done

    async def _poll(self) -> Any:
        if not self._before:
            self._before = {key: len(values) for key, values in self._consumer.values.items()}
        return await super()._poll()

    async def _send(self, sends: list[list[Any]]) -> Any:
        try:
            await self._producer.add({PARTITION_OF_KEY[key] for _, key, _ in sends})
        except ClientError as error:
            raise self._lost(error) from error
        with self._writing():
            return await super()._send(sends)

    @contextmanager
    def _writing(self) -> Iterator[None]:
        self._producer.patience_us = self._writes_us
        try:
            yield
        finally:
            self._producer.patience_us = SEND_US

    async def _send_to(self, key: int, values: list[int]) -> list[int]:
        offsets: list[int] = []
        first_sequence = self._sequences[key]
        try:
            while len(offsets) < len(values) and -1 not in offsets:
                at = len(offsets)
                offsets += await super()._send_to(key, values[at : at + RECORDS_MAX])
        except ClientError as error:
            self._lost(error)
            return [-1] * len(values)
        if -1 in offsets and self._keeps_epoch:
            self._sequences[key] = (first_sequence + offsets.index(-1)) % SEQUENCES
            self._has_reused_sequences = True
        return offsets + [-1] * (len(values) - len(offsets))

    async def _commit(self, member: WorkloadMember, ends: Mapping[int, int]) -> None:
        who = SimCommitter(self._group.name, *member.identity)
        self._offsets = _Offsets(who, {PARTITION_OF_KEY[key]: end for key, end in ends.items()})

    async def _committed(self, member: WorkloadMember, keys: list[int]) -> dict[int, int]:
        """Fetch the group's committed offsets, waiting until the transactions of the partitions'
        former owners are decided."""
        for _ in range(STABLE_TIMES_MAX):
            try:
                return await member.fetch(keys, stable=True)
            except ClientError as error:
                if error.code is not ErrorCode.UNSTABLE_OFFSET_COMMIT:
                    raise
            await self._cluster.sleep(STABLE_US)
        raise Failed(
            "the group's committed offsets cannot be fetched: the coordinator keeps responding "
            "with UNSTABLE_OFFSET_COMMIT"
        )

    # --- the end of a transaction

    async def _end(self, problem: Exception | None) -> Exception:
        """Commit the transaction, or abort it if there is a `problem`. Return COMMITTED, a Failed
        if it was aborted, or an Unknown."""
        try:
            if problem is None:
                problem = await self._stumble()
            if problem is None and self._offsets is not None:
                with self._writing():
                    await self._producer.commit_offsets(*self._offsets)
                problem = await self._stumble()
        except ClientError as error:
            problem = self._lost(error)
        if problem is KILLED:
            return problem
        try:
            await self._producer.end(commits=problem is None)
        except ClientError as error:
            if problem is None or error.code is not ErrorCode.INVALID_TXN_STATE:
                return self._lost(error)
            self._stale = True
        if problem is None:
            return COMMITTED
        self._stale |= problem is not ON_PURPOSE and not self._keeps_epoch
        return Failed(str(problem))

    async def _stumble(self) -> Exception | None:
        """Decide at random whether the client misbehaves before it ends its transaction, which it
        seldom does.

        Return KILLED if it is to die, ON_PURPOSE if it is to abort, and otherwise None, possibly
        after a long pause.
        """
        draw = self._fate.random()
        if draw < KILLED_AT:
            return KILLED
        if draw < PAUSED_AT:
            await self._cluster.sleep(self._fate.randrange(PAUSED_US_MAX))
        return ON_PURPOSE if PAUSED_AT < draw < ABORTED_AT else None

    def _lost(self, error: ClientError) -> Unknown:
        """Return Unknown for an error after which the client gives up or has to be replaced. Raise
        any other error, which is an anomaly."""
        is_late = self._cluster.reactor.now_us() > self._began_us + 1000 * TIMEOUT_MS
        may_be_over = is_late or self._replaced
        has_lost_id = (
            error.code is ErrorCode.INVALID_PRODUCER_ID_MAPPING
            and self._identity.epoch >= OLD_EPOCH
        )
        is_over = may_be_over and (error.code is TIMED_OUT or has_lost_id)
        is_reuse = error.code is REUSED_SEQUENCES and self._has_reused_sequences
        self._stale |= not error.retriable
        if error.code not in EXCLUDED and not is_over and not is_reuse:
            raise_refusal(error)
        return Unknown(str(error))
