"""Runs every request, periodic task and reaction to new metadata on a cluster of a given size."""

import gc
from functools import partial

from partitions.broker.assembly.operations import sources_of
from partitions.broker.ops.collector import prepare, scrape
from partitions.broker.ops.requests import RequestCounters
from partitions.broker.ops.sources import ConnectionStatistics
from partitions.broker.replicas.preferred_leaders import MORE_US
from partitions.protocol.wire import ApiKey, incremental_alter_configs
from partitions.testing.tasks import Promise
from raftlog import tasks as coroutines
from raftlog.boundary import PeriodicTask
from tests.partitions.broker.api.ordinary import error_codes
from tests.partitions.sim.growth.cluster import SECOND_US
from tests.partitions.sim.growth.requests import (
    DELETIONS,
    NARROW_KEYS,
    WIDEST,
    changed,
    fill,
    repeated,
    usual,
)

QUIET_US = 20_000
QUIET_LINES = 3_000
COMMIT_NOTICE_US = 250_000
"""Followers have learnt of a commit after this time, from their leader's next heartbeat."""
LATE_WORK_US = {
    "PRODUCE": COMMIT_NOTICE_US,
    "DELETE_RECORDS": COMMIT_NOTICE_US,
    "END_TXN": COMMIT_NOTICE_US,
    "duty preferred leaders (_check)": 2 * MORE_US,
}
"""The jobs that go on after a pause. Without waiting for that, it would count as the next job's."""


async def until_quiet(cluster):
    """Wait until the measured broker runs little more than heartbeats."""
    process = cluster.measured.process
    while True:
        before = process.meter.total
        await cluster.sleep(QUIET_US)
        if process.meter.total - before < QUIET_LINES and not process.is_busy:
            return


async def ask(cluster, key, widen=None):
    request = usual(key)
    if hasattr(request, "timeout"):
        request.timeout = 20_000
    made = widen(cluster, request) if widen else request
    responses = cluster.responses[key] = await cluster.send(made if type(made) is list else [made])
    errors = set(error_codes(responses)) - {0}
    assert not (widen and errors), f"{key.name} is refused with {errors}"
    await until_quiet(cluster)


async def consumers_beat(cluster, **fields):
    """The members' next heartbeats, after the interval that they were told to wait."""
    await cluster.sleep(SECOND_US)
    key = ApiKey.CONSUMER_GROUP_HEARTBEAT
    group = cluster.local_name("large-consumer")
    beats = [
        usual(key, group_id=group, member_id=each.member_id, member_epoch=each.member_epoch)
        for each in cluster.responses[key]
    ]
    assert not any(error_codes(await cluster.send([changed(each, **fields) for each in beats])))


async def read_metrics(cluster):
    nobody = ConnectionStatistics(*[0] * len(ConnectionStatistics._fields))
    sources = sources_of(cluster.measured.broker, RequestCounters(), lambda: nobody)
    answered = Promise()
    for steps in (
        prepare(sources, lambda: answered.resolve(None)),
        scrape(sources, openmetrics=False),
    ):
        ended = Promise()
        _run_steps(cluster.measured.process, steps, ended)
        await ended
        await answered


async def check_lag(cluster):
    ended, broker = Promise(), cluster.measured
    work = broker.broker.lag_watch.check()
    broker.process.call_soon(partial(coroutines.run, work, ended.resolve))
    await ended


def _run_steps(process, steps, ended):
    def step():
        if next(steps, ended) is ended:
            ended.resolve(None)
        else:
            process.call_soon(step)

    process.call_soon(step)


async def run_task(cluster, run):
    cluster.measured.process.call_soon(run)
    await until_quiet(cluster)


async def a_month_later(cluster, run):
    cluster.measured.process.wall_skew_ms = 30 * 86_400_000
    await run_task(cluster, run)
    cluster.measured.process.wall_skew_ms = 0


def periodic_tasks(cluster):
    """Return the measured broker's tasks that wait for their next run, by name."""
    broker = cluster.measured.broker
    reactors = cluster.measured.process, broker.engine.reactor
    tasks = [each for each in gc.get_objects() if type(each) is PeriodicTask]
    found = {
        f"{each._place} ({getattr(each._work, '__name__', '')})": each.run
        for each in tasks
        if each._reactor in reactors and each.is_due
    }
    assert any("retention" in name for name in found), "the broker's tasks are not found"
    for name in "groups", "transactions", "share_states":
        found[f"expiry of {name}"] = getattr(broker.services.coordinators, name)._expire
    return dict(sorted(found.items()))


def _default_of_all_topics(cluster, request):
    setting = incremental_alter_configs.AlterableConfig(name="message.max.bytes", value="2000000")
    return repeated(request, "resources", "resource_name", [""], resource_type=4, configs=[setting])


async def load_coordinators(cluster):
    broker = cluster.measured.broker
    for name in "groups", "transactions", "share_states":
        coordinators = getattr(broker.services.coordinators, name)
        for each in coordinators.all():
            each.epoch = -1  # as if its replica had been elected again
            cluster.measured.process.call_soon(partial(coordinators.leadership, each._replica))
    await until_quiet(cluster)


async def with_late_work(cluster, work, delay_us):
    await work
    await cluster.sleep(delay_us)
    await until_quiet(cluster)


def jobs(cluster):
    """Yield the name and the coroutine of each job, which has to run before the next is made."""
    for name, work in _jobs(cluster):
        delay_us = LATE_WORK_US.get(name)
        yield name, with_late_work(cluster, work, delay_us) if delay_us else work


def _jobs(cluster):
    cluster.run(fill(cluster))
    for key, widen in WIDEST.items():
        yield key.name, ask(cluster, key, widen)
    for key in NARROW_KEYS:
        yield key.name, ask(cluster, key)
    yield "assignment", consumers_beat(cluster)
    yield "lag", check_lag(cluster)
    yield "metrics", read_metrics(cluster)
    yield (
        "a default of all topics",
        ask(cluster, ApiKey.INCREMENTAL_ALTER_CONFIGS, _default_of_all_topics),
    )
    yield "loading", load_coordinators(cluster)
    tasks = periodic_tasks(cluster)
    for name, run in tasks.items():
        yield name, run_task(cluster, run)
    yield "consumers leave", consumers_beat(cluster, member_epoch=-1)
    for key, widen in DELETIONS.items():
        if key is ApiKey.DELETE_TOPICS:  # nothing is left to expire afterwards
            yield "offsets expire", a_month_later(cluster, tasks["expiry of groups"])
            yield "ids expire", a_month_later(cluster, tasks["expiry of transactions"])
        yield key.name, ask(cluster, key, widen)
    yield "share states expire", run_task(cluster, tasks["expiry of share_states"])
