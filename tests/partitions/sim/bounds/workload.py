"""A short use of everything that settings affect, which notes the steps that did not succeed."""

from collections.abc import Callable, Coroutine
from random import Random
from typing import Any

from partitions.clients.kafka import (
    ANY,
    ClientError,
    CoordinatorDestination,
    Destination,
    LeaderDestination,
)
from partitions.clients.kafka.offsets import EARLIEST
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Codec, Record, build_batch, iter_records, split_batches
from partitions.protocol.wire import ApiKey
from partitions.testing import ProducerIdentity, SimCluster
from partitions.testing.client import RETRY
from partitions.testing.copies import check_copies, settle
from partitions.testing.transactions import VERSIONS_2, SimCommitter, TransactionalProducer
from tests.kits.broker.bodies import classes_of
from tests.kits.broker.streams_groups import heartbeat_request
from tests.kits.sim.bounds import Settings

PLAIN, KEYED, QUEUE = "plain", "keyed", "t"
KEYS = 4
SECOND_US = 1_000_000
EVENTS_MAX = 1_500_000
"""More mean a busy loop."""
VERSIONS = VERSIONS_2 | {
    ApiKey.ALTER_CLIENT_QUOTAS: 1,
    ApiKey.CONSUMER_GROUP_HEARTBEAT: 1,
    ApiKey.INCREMENTAL_ALTER_CONFIGS: 1,
    ApiKey.SHARE_FETCH: 1,
    ApiKey.SHARE_GROUP_HEARTBEAT: 1,
    ApiKey.STREAMS_GROUP_HEARTBEAT: 0,
}
_NOT_YET = ErrorCode.REQUEST_TIMED_OUT
"""For an answer without an error that lacks what the step waits for."""


class Workload:
    def __init__(self, seed: int, settings: Settings) -> None:
        self.cluster = SimCluster(seed, settings=settings.brokers, whole_trace=False)
        self.failed: dict[str, str] = {}
        """By step: the name of an error, or "never"."""
        self._settings = settings
        self._random = Random(seed)
        election_ms = int(settings.brokers.get("raft.election.timeout.max.ms", 1200))
        self._patience_us = 8 * SECOND_US + 3000 * election_ms
        self._written: dict[str, dict[int, Record]] = {PLAIN: {}, KEYED: {}, QUEUE: {}}
        """Acknowledged records, by offset."""

    def run(self) -> None:
        cluster = self.cluster
        cluster.start()
        self._steps(self.create)
        if not self.failed:
            self._steps(self.configure, self.defaults, self.produce)
            members = (self.classic, self.consumer, self.streams, self.share)
            self._steps(self.transact, *members)
            away = cluster.brokers[self._random.randint(1, 3)]
            self._run(away.stop())
            self._steps(self.produce)
            away.start()
            self._steps(self.retention, self.compaction, self.move, self.idle)
            assert [each.failure for each in cluster.brokers.values()] == [None] * 3
            for broker in cluster.running():
                broker.crash()
            cluster.start()
            self._steps(self.produce, self.transact, *members[1:])
            self._steps(self.idle)
            self._steps(self.read, self.committed, self.copies)
        assert [each.failure for each in cluster.brokers.values()] == [None] * 3

    def _steps(self, *steps: Callable[[], Coroutine[Any, Any, None]]) -> None:
        async def noted(step: Callable[[], Coroutine[Any, Any, None]]) -> None:
            try:
                await step()
            except ClientError as error:
                gave_up = error.code in RETRY.codes
                self.failed[step.__name__] = "never" if gave_up else error.code.name

        self._run(*[noted(step) for step in steps if step.__name__ not in self.failed])

    def _run(self, *work: Coroutine[Any, Any, None]) -> None:
        reactor = self.cluster.reactor
        for each in [self.cluster.spawn(each) for each in work]:
            while not each.done:
                assert reactor.step() and reactor.events < EVENTS_MAX, "a busy loop"

    def _client(self, name: str | None = None) -> TransactionalProducer:
        timeout_ms = int(self._settings.brokers.get("transaction.max.timeout.ms", 60_000))
        client: Any = self.cluster.transactional_producer(name or "", timeout_ms=timeout_ms)
        client.transactional_id, client.versions = name, VERSIONS
        client.patience_us = self._patience_us
        return client

    async def _ask(
        self,
        to: Destination,
        body: Any,
        code: Callable[[Any], int] = lambda answer: answer.error_code,
        client: TransactionalProducer | None = None,
    ) -> Any:
        """`body` may be a function that makes it for each attempt."""
        asking = client or self._client()

        async def attempt() -> Any:
            answer = await asking.send(to, body() if callable(body) else body)
            if error := code(answer):
                asking.forget(to)
                raise ClientError.of(error)
            return answer

        return await asking.retrying(attempt)

    async def _until(self, holds: Callable[[], object]) -> None:
        end_us = self.cluster.reactor.now_us() + self._patience_us
        while not holds():
            if self.cluster.reactor.now_us() > end_us:
                raise ClientError.of(_NOT_YET)
            await self.cluster.sleep(100_000)

    # --- topics

    async def create(self) -> None:
        client, own = self._client(), self._settings.topics
        await client.create_topic(PLAIN, 1, 3, own)
        await client.create_topic(KEYED, 1, 3, {"cleanup.policy": "compact"} | own)
        await client.create_topic(QUEUE, 1, 3, {"retention.bytes": "-1", "retention.ms": "-1"})
        # A broker that has not yet reported its full disk is given replicas, and postpones them.
        await self._until(lambda: self.cluster.replicas(PLAIN, 0))

    async def defaults(self) -> None:
        client = self._client()
        await client.create_topic("defaults", -1, -1)
        await client.delete_topic("defaults")

    async def configure(self) -> None:
        m = wire.alter_client_quotas
        rates = ("producer_byte_rate", "consumer_byte_rate", "controller_mutation_rate")
        entry = m.RequestEntryData(
            entity=[m.EntityData(entity_type="client-id", entity_name=None)],
            ops=[m.OpData(key=rate, value=1e6) for rate in rates],
        )
        body = m.AlterClientQuotasRequest(entries=[entry])
        await self._ask(ANY, body, lambda a: a.entries[0].error_code)
        key, own = ApiKey.INCREMENTAL_ALTER_CONFIGS, self._settings.groups
        m = classes_of(key)
        for group in ("consumer", "share", "streams"):
            values = {"share.auto.offset.reset": "earliest"} | own
            configs = [m.AlterableConfig(name=name, value=each) for name, each in values.items()]
            resource = m.AlterConfigsResource(
                resource_type=32, resource_name=group, configs=configs
            )
            body = m.IncrementalAlterConfigsRequest(resources=[resource])
            await self._ask(ANY, body, lambda a: a.responses[0].error_code)

    def _batch(self, record: Record, who: ProducerIdentity, sequence: int, **more: Any) -> bytes:
        producer = {"producer_id": who.producer_id, "producer_epoch": who.epoch}
        now_ms = self.cluster.reactor.wall_ms()
        return bytes(
            build_batch([record], base_timestamp=now_ms, base_sequence=sequence, **producer, **more)
        )

    async def produce(self) -> None:
        client, random = self._client(), self._random
        who = await client.init_producer_id()
        for topic, count in ((QUEUE, 1), (PLAIN, 8), (KEYED, 8)):
            for number in range(count):
                is_tombstone = topic == KEYED and number % KEYS == 0
                value = None if is_tombstone else random.randbytes(400)
                record = Record(key=b"%d" % (number % KEYS), value=value)
                batch = self._batch(record, who, number, codec=random.choice(list(Codec)))
                self._written[topic][await client.produce(topic, 0, batch)] = record

    async def retention(self) -> None:
        replicas = self.cluster.replicas
        await self._until(lambda: all(r.log.log_start_offset for r in replicas(PLAIN, 0).values()))

    async def compaction(self) -> None:
        replicas = self.cluster.replicas
        await self._until(
            lambda: all(r.log.compacted.generation for r in replicas(KEYED, 0).values())
        )

    async def move(self) -> None:
        """A replica is copied to a broker."""
        client = self._client()
        for nodes in ([1, 2], [1, 2, 3]):
            await client.reassign(QUEUE, 0, nodes)
            await self._until(lambda nodes=nodes: self._voters() == nodes)

    def _voters(self) -> list[int]:
        leader = self.cluster.leader(QUEUE, 0)
        if leader is None:
            return []
        replica = self.cluster.replicas(QUEUE, 0)[leader.node]
        return sorted(each.node for each in replica.group_handle.node.configuration.voters)

    async def idle(self) -> None:
        """Time for the brokers' periodic work."""
        await self.cluster.sleep(2 * SECOND_US)

    async def read(self) -> None:
        """Only retention and compaction may have removed records."""
        client = self._client()
        for topic, written in self._written.items():
            found: dict[int, Record] = {}
            offset = start = await client.list_offsets(topic, 0, EARLIEST)
            end = await client.list_offsets(topic, 0)
            await client.list_offsets(topic, 0, self.cluster.reactor.wall_ms() - 1000)
            while offset < end:
                for header, batch in split_batches((await client.fetch(topic, 0, offset)).records):
                    found |= {each.offset: each for each in iter_records(batch)}
                    offset = header.next_offset
            assert topic == PLAIN or start == 0
            latest = {record.key: at for at, record in written.items()}
            for at, record in written.items():
                is_needed = topic != KEYED or (record.value and latest[record.key] == at)
                if at in found or (at >= start and is_needed):
                    assert (found[at].key, found[at].value) == (record.key, record.value)

    async def copies(self) -> None:
        for topic in (PLAIN, KEYED):
            await settle(self.cluster, topic, 1)
            check_copies(self.cluster, topic, 1)

    # --- transactions and groups

    async def transact(self) -> None:
        producer = self._client("transactions")
        await producer.start()
        for commits in (True, False):
            await producer.add([(KEYED, 0)])
            record = Record(key=b"commits" if commits else b"aborts", value=b"v")
            batch = self._batch(record, producer.identity, 0, transactional=True)
            offset = await producer.produce(KEYED, 0, batch)
            await producer.commit_offsets(
                SimCommitter("offsets"), {(QUEUE, 0): 1 if commits else 2}
            )
            await producer.end(commits=commits)
            if commits:
                self._written[KEYED][offset] = record

    async def committed(self) -> None:
        if "transact" in self.failed:
            return
        body = wire.offset_fetch.OffsetFetchRequest(group_id="offsets", topics=None)
        answer = await self._ask(CoordinatorDestination("offsets"), body)
        assert [p.committed_offset for each in answer.topics for p in each.partitions] == [1]

    async def classic(self) -> None:
        client, where = self._client(), CoordinatorDestination("classic")
        m = wire.join_group
        own = self._settings.brokers
        session_ms = own.get("group.max.session.timeout.ms", own["group.min.session.timeout.ms"])
        body = m.JoinGroupRequest(
            group_id="classic",
            session_timeout=int(session_ms),
            rebalance_timeout=1_000,
            group_instance_id="static",
            protocol_type="consumer",
            protocols=[m.JoinGroupRequestProtocol(name="range", metadata=b"")],
        )
        joined = await self._ask(where, body, client=client)
        body = wire.sync_group.SyncGroupRequest(
            group_id="classic",
            generation_id=joined.generation_id,
            member_id=joined.member_id,
            protocol_type="consumer",
            protocol_name="range",
        )
        await self._ask(where, body, client=client)

    async def _assigned(self, group: str, request: Callable[[int], Any]) -> Any:
        """Send heartbeats until one is answered with an assignment."""
        epoch = 0

        def code(answer: Any) -> int:
            nonlocal epoch
            epoch = answer.member_epoch if not answer.error_code else epoch
            if group == "streams":
                return answer.error_code or (0 if answer.active_tasks else _NOT_YET)
            has_some = answer.assignment and answer.assignment.topic_partitions
            return answer.error_code or (0 if has_some else _NOT_YET)

        return await self._ask(CoordinatorDestination(group), lambda: request(epoch), code)

    async def consumer(self) -> None:
        fields = {"group_id": "consumer", "member_id": "m", "rebalance_timeout": 60_000}
        fields |= {"subscribed_topic_names": [QUEUE], "topic_partitions": []}
        made = wire.consumer_group_heartbeat.ConsumerGroupHeartbeatRequest
        await self._assigned("consumer", lambda epoch: made(member_epoch=epoch, **fields))

    async def streams(self) -> None:
        await self._assigned("streams", lambda epoch: heartbeat_request("streams", "m", epoch))

    async def share(self) -> None:
        """Acquire the records that are new, and accept them."""
        member = {"group_id": "share", "member_id": "m"}
        made = wire.share_group_heartbeat.ShareGroupHeartbeatRequest
        joined = await self._assigned(
            "share", lambda n: made(member_epoch=n, subscribed_topic_names=[QUEUE], **member)
        )
        topic_id = joined.assignment.topic_partitions[0].topic_id
        client, m = self._client(), wire.share_fetch

        def fetch(epoch: int, *accepted: Any) -> Any:
            part = m.FetchPartition(partition_index=0, acknowledgement_batches=list(accepted))
            topics = [m.FetchTopic(topic_id=topic_id, partitions=[part])]
            sizes = {"max_wait": 200, "max_records": 100, "batch_size": 100}
            return m.ShareFetchRequest(share_session_epoch=epoch, topics=topics, **member, **sizes)

        def parts(answer: Any) -> list[Any]:
            return [part for each in answer.responses for part in each.partitions]

        def acquires(answer: Any) -> int:
            codes = [p.error_code or (0 if p.acquired_records else _NOT_YET) for p in parts(answer)]
            return answer.error_code or next(iter(codes), _NOT_YET)

        def accepts(answer: Any) -> int:
            return answer.error_code or parts(answer)[0].acknowledge_error_code

        answer = await self._ask(LeaderDestination(QUEUE, 0), fetch(0), acquires, client)
        got = parts(answer)[0].acquired_records[0]
        accepted = m.AcknowledgementBatch(
            first_offset=got.first_offset, last_offset=got.last_offset, acknowledge_types=[1]
        )
        await self._ask(LeaderDestination(QUEUE, 0), fetch(1, accepted), accepts, client)
