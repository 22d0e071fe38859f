"""One run: all loads, the backup, the restarts and the samples, side by side."""

import os
import shutil
import signal
import subprocess
import time
import traceback
from contextlib import closing, suppress
from functools import partial
from itertools import cycle
from pathlib import Path
from random import Random

import click
import msgspec
import trio

from bench.endurance import traffic
from bench.endurance.cluster import LASTING, Cluster
from bench.endurance.growth import HEAP, LATENCY, Series
from bench.endurance.plan import Plan
from bench.endurance.report import Result
from bench.endurance.samples import BACKUP, Sampler
from jepsen.clients.client import Failed, Unknown
from jepsen.clients.store import StoreKeys
from jepsen.histories.files import Recorder, Recording
from jepsen.live import runner
from jepsen.reports.fault_windows import FaultWindow
from jepsen.workloads import WORKLOADS, judging
from jepsen.workloads.delay import DelayWorkload
from jepsen.workloads.workload import Invocation
from raftlog import launcher

RATES = {"queue": 6, "subscribe": 6, "txn": 4, "share": 12, "table": 8, "delay": 8, "bank": 8}
"""The suite's workloads, with their operations a second. `bank` uses the store."""
CLIENTS = 2
VALUE_BYTES, VALUE_S = 100_000, 0.25
PERIODIC_TASKS = {
    "segments of the write-ahead log": "quorate_wal_rolls_total",
    "compactions": "quorate_compactions_total",
    "scrubbed bytes": "quorate_scrub_read_bytes_total",
    "uploads": "kafka_server_brokertopicmetrics_remotecopyrequests_total",
    "remote reads": "kafka_server_brokertopicmetrics_remotefetchrequests_total",
    "removed objects": "quorate_remote_objects_removed_total",
    "delayed records": "quorate_delay_delivered_records_total",
    "dead letters": "quorate_dead_letters_total",
    "rebalances": "quorate_group_rebalances_total",
}
DISK_BYTES_MAX = 20 * 10**9
ENDING_S = 600
"""The time for the last reads and the backup's check."""
PROGRESS_S = 30
COMPUTATION_S = 0.1
"""The machine's speed is measured this often, which takes about 1% of a core."""


class _Broken(Exception):
    """The run cannot go on."""


class _DelayWithoutTrims(DelayWorkload):
    """A trim would delete records of the target before the backup has them."""

    def next(self, process: int, random: Random) -> Invocation:
        f, value = super().next(process, random)
        return "read" if f == "trim" else f, value


_WORKLOADS = {**WORKLOADS, "delay": _DelayWithoutTrims}


def endure(plan: Plan, folder: Path) -> Result:
    """Run in an empty folder. Raises Unsuitable if the brokers do not start."""
    result, cluster = Result(plan), Cluster(folder, plan)
    click.echo(f"starting three brokers with {plan.partitions:,} partitions in {folder}", err=True)
    try:
        cluster.start()
        try:
            trio.run(_Run(cluster, result).run)
        except* _Broken as broken:
            result.errors += map(str, broken.exceptions)
        except* KeyboardInterrupt:
            result.errors.append("the run was interrupted")
        except* Exception:
            result.errors.append(traceback.format_exc())
    finally:
        cluster.stop()
    for history in sorted(folder.glob("*.jsonl")):
        # Histories lack the restarts, so `_workload` checks the recovery instead.
        workload = WORKLOADS[history.stem]()
        result.verdicts[history.stem] = judging.judge(Recording(history), workload, recovers=False)
    if not result.failures():
        click.echo("  removing the run's data", err=True)
        for data in filter(Path.is_dir, list(folder.iterdir())):
            shutil.rmtree(data)
    return result


class _Run:
    def __init__(self, cluster: Cluster, result: Result) -> None:
        self._cluster, self._result, self._plan = cluster, result, result.plan
        self._folder = cluster.directory
        self._began = time.monotonic()
        self._others: dict[str, int] = {}
        self._restarting: int | None = None
        self._sampler = Sampler(cluster, result.series)

    def _now_s(self) -> float:
        return time.monotonic() - self._began

    async def run(self) -> None:
        with trio.fail_after(self._plan.seconds + ENDING_S):
            async with trio.open_nursery() as nursery:
                loads = self._traffic, self._rewrite_a_key, self._back_up
                for task in (*loads, self._restart, self._sample_processes, self._sample_files):
                    nursery.start_soon(task)
                for name in RATES:
                    nursery.start_soon(self._workload, name)
        self._check_brokers()
        for node in self._cluster.nodes:
            await self._count(node)

    async def _workload(self, name: str) -> None:
        seed = int.from_bytes(os.urandom(4))
        plan = runner.LivePlan((), self._plan.seconds, seed, clients=CLIENTS, rate=RATES[name])
        workload = _WORKLOADS[name]()
        with Recorder(self._folder / f"{name}.jsonl") as history:
            run = runner.LiveRun(plan, self._cluster, workload, history.append)
            await run.run()
        if run.stuck:
            self._result.errors.append(f"workload {name} could not write at the end")

    async def _traffic(self) -> None:
        plan = msgspec.json.encode(self._plan).decode()
        command = launcher.command(traffic.__name__, self._cluster.bootstrap(), plan)
        with (self._folder / "traffic.log").open("wb") as log:
            done = await trio.run_process(command, capture_stdout=True, stderr=log, check=False)
        if done.returncode:
            raise _Broken(f"the keyed producers or their consumer have failed: see {log.name}")
        found = msgspec.json.decode(done.stdout, type=traffic.Result)
        self._result.verdicts["keyed"] = found.verdict
        for name, points in found.latencies.items():
            self._result.series[Series(LATENCY, name)] = points

    async def _rewrite_a_key(self) -> None:
        """No setting shortens the time between the store's snapshots, but large values do."""
        periodic_tasks, name = self._result.periodic_tasks, "large values in the store"
        periodic_tasks[name] = 0
        keys = await trio.to_thread.run_sync(StoreKeys, self._cluster.store(LASTING))
        with closing(keys):
            while self._now_s() < self._plan.seconds:
                with suppress(Failed, Unknown):
                    await trio.to_thread.run_sync(keys.put, {"large": "x" * VALUE_BYTES})
                    periodic_tasks[name] += 1
                await trio.sleep(VALUE_S)

    async def _back_up(self) -> None:
        cluster, plan, target = self._cluster, self._plan, self._folder / BACKUP
        follow = launcher.quorate(
            *("backup", "create", str(target), "--follow", f"--max-lag={plan.cycle_s}"),
            *(f"--bootstrap={cluster.bootstrap()}", "--profile=none"),
            f"--client-config={os.devnull}",
            f"--store={','.join(map(cluster.store, cluster.nodes))}",
        )
        self._result.periodic_tasks["prunes"] = 0
        with (self._folder / "backup.log").open("ab") as log:
            run = partial(trio.run_process, stdout=log, stderr=subprocess.STDOUT, check=False)

            async def check(verb: str, *options: str) -> None:
                done = await run(launcher.quorate("backup", verb, str(target), *options))
                if done.returncode:
                    self._result.errors.append(f"backup {verb} has failed: see {log.name}")

            async with trio.open_nursery() as nursery:
                process = await nursery.start(run, follow)
                self._others[BACKUP] = process.pid
                while (left_s := plan.seconds - self._now_s()) > 0:
                    await trio.sleep(min(plan.cycle_s / 2, left_s))
                    if any(target.glob("points/v2/**/*.gz")):
                        await check("prune", f"--older-than={round(plan.cycle_s)}s")
                        self._result.periodic_tasks["prunes"] += 1
                if process.returncode is not None:
                    self._result.errors.append(f"the backup has ended by itself: see {log.name}")
                process.send_signal(signal.SIGINT)
            await check("verify")

    async def _restart(self) -> None:
        cluster = self._cluster
        nodes = cycle([node for node in cluster.nodes if node != LASTING])
        ways = cycle([cluster.terminate, cluster.kill, cluster.kill, cluster.terminate])
        for at_s, node, end in zip(self._plan.restarts_s(), nodes, ways, strict=False):
            await trio.sleep(max(0, at_s - self._now_s()))
            await self._count(node)
            self._restarting, began_s = node, self._now_s()
            await trio.to_thread.run_sync(end, node)
            await trio.to_thread.run_sync(cluster.start_again, node)
            self._restarting = None
            times = round(began_s * 1e9), round(self._now_s() * 1e9)
            self._result.restarts.append(FaultWindow("restart", f"{node} ({end.__name__})", *times))
            self._result.periodic_tasks["restarts"] += 1

    async def _count(self, node: int) -> None:
        """Call it once at the end of each process."""
        counters = await trio.to_thread.run_sync(self._cluster.counters, node)
        self._result.periodic_tasks.update(
            {task: counters[name] for task, name in PERIODIC_TASKS.items()}
        )
        if count := counters["quorate_contained_exceptions_total"]:
            self._result.errors.append(f"broker {node} had {count} exceptions: see {node}.log")

    def _check_brokers(self) -> None:
        for node, how in self._cluster.ended():
            if node != self._restarting:
                raise _Broken(f"broker {node} {how}: see {node}.log")

    async def _sample_processes(self) -> None:
        """Sample apart from the count of the files, which takes seconds on a busy machine."""
        while (at_s := self._now_s()) < self._plan.seconds:
            self._check_brokers()
            processes = self._cluster.processes() | self._others
            await trio.to_thread.run_sync(self._sampler.sample_processes, at_s, processes)
            while (left_s := at_s + self._plan.sample_s - self._now_s()) > 0:
                self._sampler.time_computation()
                await trio.sleep(min(left_s, COMPUTATION_S))

    async def _sample_files(self) -> None:
        series, said_s = self._result.series, 0.0
        while (at_s := self._now_s()) < self._plan.seconds:
            size = await trio.to_thread.run_sync(self._sampler.sample_files, at_s)
            if size > DISK_BYTES_MAX:
                raise _Broken(f"the files take more than {DISK_BYTES_MAX / 1e9:g} GB")
            if at_s >= said_s + PROGRESS_S:
                said_s, heap = at_s, series[Series(HEAP, f"broker {LASTING}")][-1][1]
                figures = f"{size / 1e9:.2f} GB of files, a heap of {heap:.0f} MiB"
                click.echo(f"  {at_s:.0f} of {self._plan.seconds:g} s: {figures}", err=True)
            await trio.sleep(max(0, at_s + self._plan.sample_s - self._now_s()))
        click.echo("  last reads, and checks", err=True)
