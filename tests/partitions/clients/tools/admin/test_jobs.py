"""Every job of a queue is done, kept or reported, in a simulated cluster."""

import json
from contextlib import suppress
from random import Random

import pytest

from partitions.clients.kafka import NO_RETRY, ClientError, TopicPartition, configs, records, topics
from partitions.clients.kafka.groups.share_consumer import ACCEPT, RELEASE, RENEW, ShareConsumer
from partitions.clients.tools.admin.queues.replay import Replay
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record, build_batch
from partitions.testing.command import Killed, SimCommand
from tests.kits.sim.stories import assert_catches
from tests.partitions.clients.tools.admin.dead_letters import DEAD, QUEUE, Shop

ORDERS = TopicPartition("orders", 0)
GROUP = configs.ConfigOwnerType.GROUP


@pytest.fixture
def shop(quorate, quiet, monkeypatch):
    return Shop(quorate, monkeypatch)


def worker(shop, name="worker", topic="orders"):
    return ShareConsumer(shop.client, "workers", name, topic, lambda error: None)


async def take(member, count, tries=20):
    """Return up to so many messages, from several fetches."""
    found = []
    for _ in range(tries):
        if len(found) < count:
            found += await member.fetch(count - len(found), 0.2)
    return found


def write(shop, place, *values):
    batch = build_batch(
        [Record(value=each) for each in values], base_timestamp=shop.client.network.wall_ms()
    )
    shop.run(records.produce(shop.client, place, bytes(batch)))


@pytest.mark.parametrize("deliveries", [2, 5])
def test_a_job_that_kills_workers_takes_no_other_along(shop, deliveries):
    async def work_until_killed(member):
        while held := await take(member, 6, tries=8):
            seen.extend(each.record.value for each in held)
            if b"poison" in [each.record.value for each in held]:
                break
            for each in held:
                assert await member.acknowledge(each, ACCEPT) is None
        await member.close()
        await shop.cluster.sleep(500_000)

    seen = []
    shop.set("workers", {"share.delivery.count.limit": str(deliveries)}, GROUP)
    shop.run(topics.create(shop.client, "jobs", 4, 1))
    leaders = [shop.cluster.leader("jobs", number).node for number in range(4)]
    one, other = [n for n in range(4) if leaders.count(leaders[n]) == 2]
    write(shop, TopicPartition("jobs", one), b"a", b"poison", b"b")
    write(shop, TopicPartition("jobs", other), b"c", b"d")
    for number in range(deliveries + 1):
        shop.run(work_until_killed(worker(shop, f"worker-{number}", "jobs")))
    assert [each.value for each in shop.read(DEAD)] == [b"poison"], "the wrong jobs are given up"
    assert seen.count(b"poison") == deliveries
    assert shop.listed("open") == [(0,)]


@pytest.mark.parametrize(
    "mutant", ["blame-every-record-of-a-lost-worker", "isolate-within-one-partition-only"]
)
def test_a_mutant_gives_up_the_wrong_jobs(shop, mutant):
    story = test_a_job_that_kills_workers_takes_no_other_along
    assert_catches(mutant, "the wrong jobs are given up", story, shop, 2)


def test_a_last_delivery_that_was_not_isolated_is_repeated_alone(shop):
    async def work():
        first, second = worker(shop, "first"), worker(shop, "second")
        [job] = await take(first, 1)
        await first.acknowledge(job, RELEASE)
        assert [each.deliveries for each in await take(first, 2)] == [2, 1]
        await first.close()
        return await take(second, 3)

    shop.set("workers", {"share.delivery.count.limit": "2"}, GROUP)
    write(shop, ORDERS, b"failed once", b"poison", b"later")
    [alone] = shop.run(work())
    assert (alone.record.offset, alone.deliveries, alone.is_isolated) == (0, 2, True)
    assert shop.read(DEAD) == []


def test_a_worker_with_a_long_job_does_not_wait_for_an_isolated_one(shop):
    async def work():
        busy, killed = worker(shop, "busy"), worker(shop, "killed")
        [long] = await take(busy, 1)
        await take(killed, 1)
        await killed.close()
        await shop.cluster.sleep(500_000)
        assert await take(busy, 1, tries=3) == [], "it would soon be free"
        await busy.acknowledge(long, RENEW)
        return await take(busy, 2, tries=3)

    shop.set("workers", {"share.delivery.count.limit": "2"}, GROUP)
    write(shop, ORDERS, b"long", b"poison", b"later")
    assert [each.record.value for each in shop.run(work())] == [b"later"]


@pytest.mark.parametrize("job", ["compressed", "in parts"])
def test_a_large_job_outlives_its_topic_in_its_dead_letter(shop, job):
    large = Record(value=bytes(3_000_000) if job == "compressed" else Random(1).randbytes(9 << 20))
    if job == "in parts":
        shop.set("orders", {"max.message.bytes": "10000000"})
    keep_apart(shop, "orders")
    shop.reject("orders", large)
    shop.run(shop.client.network.sleep(2))
    shop.run(topics.trim(shop.client, {ORDERS: -1}))
    shop.replay()
    is_back = shop.read("orders") == [large]  # pytest would take long to show a diff of megabytes
    assert is_back, "the job is lost"


def test_a_mutant_loses_a_large_job(shop):
    mutant = "leave-large-records-out-of-dead-letters"
    story = test_a_large_job_outlives_its_topic_in_its_dead_letter
    assert_catches(mutant, "the job is lost", story, shop, "compressed")


def keep_apart(shop, topic):
    """Create the dead-letter topic anew, until another broker leads it than this topic."""
    shop.run(shop.client.network.sleep(0.5))
    while shop.cluster.leader(topic, 0).node == shop.cluster.leader(DEAD, 0).node:
        shop.run(topics.create(shop.client, f"filler-{shop.cluster.reactor.now_us()}", 1, 1))
        shop.run(topics.delete(shop.client, DEAD))
        shop.run(topics.create(shop.client, DEAD, 1, 1))
        shop.set(DEAD, {"errors.deadletterqueue.group.enable": "true"})


def test_deleted_jobs_are_expired_and_not_done(shop):
    async def accept(count, but=-1):
        member = worker(shop)
        for each in await take(member, count):
            if each.record.offset != but:
                assert await member.acknowledge(each, ACCEPT) is None
        await member.close()
        await shop.cluster.sleep(500_000)

    def counts():
        return shop.listed("open", "done", "expired")

    write(shop, ORDERS, *[b"job"] * 10)
    shop.run(topics.trim(shop.client, {ORDERS: 1}))
    shop.run(accept(4, but=2))
    assert counts() == [(6, 3, 1)]
    shop.run(topics.trim(shop.client, {ORDERS: 7}))
    assert counts() == [(3, 3, 4)]
    shop.run(accept(2))
    assert counts() == [(1, 5, 4)], "deleted jobs are miscounted"
    result = shop.quorate("group", "reset-offsets", "workers", "--topic", "orders",
                          "--to-earliest", "--execute")  # fmt: skip
    assert result.code == 0
    assert counts() == [(3, 3, 4)]


def test_a_mutant_counts_deleted_jobs_as_done(shop):
    story = test_deleted_jobs_are_expired_and_not_done
    assert_catches("count-deleted-records-as-done", "deleted jobs are miscounted", story, shop)


def test_a_full_queue_says_so(shop):
    async def fail_all():
        member = worker(shop)
        for each in await take(member, 101, tries=5):
            assert await member.acknowledge(each, RELEASE) is None
        return member

    def told():
        health = json.loads(shop.quorate("cluster", "health", "-o", "json").out)
        said = [shop.quorate("queue", "list").err, *health["warnings"]]
        return shop.listed("full"), sum("100 in backoff" in each for each in said)

    own = {"share.partition.max.record.locks": "100", "share.redelivery.backoff.ms": "600000"}
    shop.set("workers", own, GROUP)
    write(shop, ORDERS, *[b"job"] * 101)
    member = shop.run(fail_all())
    assert told() == ([(True,)], 2)
    shop.run(member.close())
    shop.run(shop.client.network.sleep(1))
    assert told() == ([(True,)], 2)
    shop.set("workers", {"share.partition.max.record.locks": "200"}, GROUP)
    assert told() == ([(False,)], 0)


def test_a_queue_that_is_created_again_has_no_former_backoff(shop):
    def own():
        said = shop.run(configs.describe(shop.client, GROUP, ["jobs"]))["jobs"]
        return [said[f"share.redelivery.backoff.{name}"].value for name in ("ms", "max.ms")]

    shop.quorate("queue", "create", "jobs", "--backoff", "1m", "--backoff-max", "1h")
    shop.set("jobs", {"share.isolation.level": "read_committed"}, GROUP)
    assert shop.quorate("queue", "create", "jobs", "--if-not-exists").code == 0
    assert own() == ["60000", "3600000"]
    for name in ("jobs", "dlq.jobs"):
        shop.run(topics.delete(shop.client, name))
    shop.run(shop.client.network.sleep(0.2))
    assert "keeps its settings share.isolation" in shop.quorate("queue", "create", "jobs").err
    shop.run(shop.client.network.sleep(0.2))
    assert own() == ["1000", "900000"]


def test_a_resumed_replay_outlasts_a_leader_that_alone_had_its_batch(shop, monkeypatch):
    async def killed(*arguments):
        original.extend(arguments)
        raise Killed

    async def send_original():
        with suppress(ClientError):
            await produce(*original)

    async def after_the_original(*arguments):
        monkeypatch.setattr(Replay, "_produce", produce)
        shop.cluster.cut_off(shop.cluster.leader("jobs", 0).node)
        monkeypatch.setattr(original[0]._client, "retry", NO_RETRY)
        shop.cluster.spawn(send_original())
        await shop.cluster.sleep(20_000)
        refusal = await produce(*arguments)
        assert refusal.code is ErrorCode.OUT_OF_ORDER_SEQUENCE_NUMBER
        return refusal

    async def replay():
        with suppress(Killed):
            await Replay(SimCommand(shop.cluster).client(shop.cluster), QUEUE).run()

    produce = Replay._produce
    original = []
    shop.run(topics.create(shop.client, "jobs", 1, 3))
    keep_apart(shop, "jobs")
    shop.reject("jobs", *(jobs := [Record(value=b"given up"), Record(value=b"replayed")]))
    monkeypatch.setattr(Replay, "_produce", killed)
    shop.run(replay())
    shop.run(topics.trim(shop.client, {TopicPartition(DEAD, 0): 1}))
    monkeypatch.setattr(Replay, "_produce", after_the_original)
    shop.run(replay())
    shop.cluster.heal()
    shop.run(shop.client.network.sleep(5))
    shop.run(replay())
    assert shop.read("jobs") == [*jobs, jobs[1]], "the job is not replayed once"


def test_a_mutant_loses_a_replayed_job(shop, monkeypatch):
    mutant = "report-uncommitted-sequences"
    story = test_a_resumed_replay_outlasts_a_leader_that_alone_had_its_batch
    assert_catches(mutant, "the job is not replayed once", story, shop, monkeypatch)
