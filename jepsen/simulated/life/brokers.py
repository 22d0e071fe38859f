"""The operator's steps that concern brokers: their files, processes, disks and clocks."""

from random import Random
from typing import Final

from jepsen.simulated import tiering
from jepsen.simulated.life.limits import DAY_MS, HOUR_MS, Settings
from jepsen.simulated.life.state import OFFSETS_RETENTION, Life, Trouble
from partitions.clients.kafka import CONTROLLER, configs
from partitions.clients.tools.admin.reassignments import pending_operations
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.internal_topics import CONSUMER_OFFSETS, SHARE_GROUP_STATE
from partitions.testing.broker import SimBroker
from partitions.testing.copies import Violation
from partitions.testing.network import US

MACHINES: Final = 6
BROKERS_MIN: Final = 3
MIB: Final = 1 << 20
OFFSETS_CHECK_MS: Final = 700
SETTINGS: Final = {
    **tiering.SETTINGS,
    "remote.log.manager.task.interval.ms": "500",
    "log.retention.check.interval.ms": "400",
    "log.dirs.free.bytes.min": str(32 * MIB),
    "auto.create.topics.enable": "false",
    "offsets.retention.check.interval.ms": str(OFFSETS_CHECK_MS),
    "offsets.topic.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
}
FREE_BYTES: Final = (24 * MIB, 15 * MIB)
"""With the first, producers are refused, and with the second also replication. Both are above the
share of the coordinators."""
LONE_COORDINATORS: Final = {
    "offsets.topic.replication.factor": "1",
    "share.coordinator.state.topic.replication.factor": "1",
}
LINES: Final[tuple[Settings, ...]] = (
    {},
    {"log.retention.hours": "168"},
    {"log.retention.ms": "1500"},
    {"log.retention.ms": "3000"},
    {"log.retention.ms": "-1"},
    {"log.retention.bytes": "1500"},
    {"log.cleanup.policy": "compact"},
    {"log.cleanup.policy": "compact,delete"},
    {"log.cleanup.policy": "delete"},
)
"""What a broker's file may say about retention."""
CLUSTER_SETTINGS: Final = {
    "log.retention.ms": ("1500", "3000", "-1"),
    "log.retention.bytes": ("1500",),
    "log.cleanup.policy": ("compact", "compact,delete"),
}
YEAR_MS: Final = 365 * DAY_MS


def first_file(random: Random) -> Settings:
    """Draw the file with which all brokers of a new cluster start."""
    file = {**random.choice(({}, *LINES[:4]))}
    if random.random() < 0.7:
        file |= LONE_COORDINATORS
    if random.random() < 0.05:
        file["group.share.keep.unfinished.records"] = "false"
    if random.random() < 0.3:
        file[OFFSETS_RETENTION] = "10080"
    return file


async def start_cluster(life: Life, file: Settings) -> None:
    """Start the first brokers."""
    lines = {name: value for name, value in file.items() if name.startswith("log.")}
    for broker in life.cluster.brokers.values():
        broker.settings |= {name: file[name] for name in file if name not in lines}
    async with life.changing():
        for _ in range(BROKERS_MIN):
            _start_with(life, life.cluster.brokers[life.unused.pop(0)], lines)


def _start_with(life: Life, broker: SimBroker, lines: Settings) -> None:
    for name in life.files.get(broker.node, ()):
        del broker.settings[name]
    broker.settings |= lines
    life.files[broker.node] = lines
    broker.start()


async def _start(life: Life, broker: SimBroker, lines: Settings) -> None:
    was_down = broker.node in life.files
    async with life.changing():
        _start_with(life, broker, lines)
    if was_down:
        life.model.lose_calls()
    life.model.defaults.agree(list(life.files.values()))
    life.model.believe_clocks()
    life.model.disturb()


async def _stop(life: Life, broker: SimBroker, random: Random) -> None:
    if random.random() < 0.7:
        await broker.stop()
    else:
        random.choice((broker.kill, broker.crash))()
    life.model.defaults.may_agree([life.files[each.node] for each in life.cluster.running()])


async def restart(life: Life, random: Random) -> str:
    """Restart a broker."""
    broker = random.choice(life.cluster.running())
    await _stop(life, broker, random)
    await _start(life, broker, life.files[broker.node])
    return f"broker {broker.node}"


async def cut_power(life: Life, random: Random) -> str:
    """Crash all brokers at once, and start them again."""
    running = life.cluster.running()
    async with life.changing():
        for broker in running:
            broker.crash()
        for broker in running:
            broker.start()
    life.model.remembers_fast_clock = False
    life.model.believe_clocks()
    life.model.disturb()
    return "all brokers"


async def edit_files(life: Life, random: Random) -> str:
    """Give one broker or all of them another file, in a rolling restart."""
    running, lines = life.cluster.running(), random.choice(LINES)
    chosen = random.sample(running, random.choice((1, len(running))))
    for broker in chosen:
        await _stop(life, broker, random)
        await _start(life, broker, lines)
    return f"{lines} on the brokers {[each.node for each in chosen]}"


async def configure_cluster(life: Life, random: Random) -> str:
    """Set a default for the whole cluster, or unset the one that it has."""
    present = life.model.defaults.of_cluster
    name = random.choice(list(present or CLUSTER_SETTINGS))
    value = None if present else random.choice(CLUSTER_SETTINGS[name])
    async with life.changing():
        await configs.alter(life.client, configs.ConfigOwnerType.BROKER, {"": {name: value}})
    life.model.defaults.of_cluster = {name: value} if value else {}
    return f"{name}={value}"


async def add_broker(life: Life, random: Random) -> str:
    """Add a broker, whose file often differs from the others by mistake."""
    if not life.unused:
        return "no machine is left"
    node = life.unused.pop(0)
    lines = random.choice((random.choice(LINES), {"log.cleanup.policy": "compact"}))
    await _start(life, life.cluster.brokers[node], lines)
    return f"broker {node} with {lines}"


async def remove_broker(life: Life, random: Random) -> str:
    """Decommission, stop and remove a broker, usually the newest."""
    if len(life.files) <= BROKERS_MIN:
        return "too few brokers"
    node = max(life.files) if random.random() < 0.7 else random.choice(list(life.files))
    async with life.changing():
        kind = pending_operations.DECOMMISSION
        if failure := (await pending_operations.fulfil(life.client, kind, node, 30)).failure:
            raise Violation("refused-command", f"decommissioning broker {node}: {failure}")
        await _stop(life, life.cluster.brokers[node], random)
    async with life.changing():
        request = wire.unregister_broker.UnregisterBrokerRequest(broker_id=node)
        await life.client.request(CONTROLLER, request, accept=[ErrorCode.BROKER_ID_NOT_REGISTERED])
    del life.files[node]
    life.model.defaults.agree(list(life.files.values()))
    life.model.disturb()
    return f"broker {node}"


async def skip_days(life: Life, random: Random) -> str:
    """Let more or less than the default retention pass."""
    days = random.choice((6, 8, 8, 8, 8, 30))
    life.cluster.reactor.skipped_ms += days * DAY_MS
    life.groups.skip_time(is_long=True)
    life.model.believe_clocks()
    return f"{days} days"


# --- troubles


async def stop_broker(life: Life, random: Random) -> str:
    """Stop a broker and leave it so, usually a coordinator."""
    coordinator = life.cluster.leader(random.choice((CONSUMER_OFFSETS, SHARE_GROUP_STATE)), 0)
    broker = random.choice(life.cluster.running())
    if coordinator is not None and random.random() < 0.85:
        broker = coordinator
    async with life.changing():
        await _stop(life, broker, random)
    life.trouble = Trouble.STOPPED_BROKER
    life.model.may_lack_coordinator = LONE_COORDINATORS.items() <= broker.settings.items()
    life.model.lose_calls()
    life.model.disturb()
    return f"broker {broker.node}"


async def fill_disks(life: Life, random: Random) -> str:
    """Fill the disk of one broker, or of all."""
    running, free_bytes = life.cluster.running(), random.choice(FREE_BYTES)
    chosen = running if random.random() < 0.8 else [random.choice(running)]
    async with life.changing():
        for broker in chosen:
            broker.disk.capacity_bytes = broker.disk.root.used_bytes() + free_bytes
        await life.cluster.sleep(US)  # Brokers measure their disks once a second.
    life.trouble = Trouble.FULL_DISKS
    life.model.disturb()
    return f"{free_bytes // MIB} MiB are left on the brokers {[each.node for each in chosen]}"


async def set_clocks_ahead(life: Life, random: Random) -> str:
    """Set the clock of one broker ahead, or of all. The clients' clocks stay right."""
    return _set_clocks(life, random.choice((YEAR_MS, YEAR_MS, HOUR_MS // 2)), random)


async def set_clocks_back(life: Life, random: Random) -> str:
    """Set the clock of one broker back, or of all."""
    return _set_clocks(life, -random.choice((YEAR_MS, HOUR_MS // 2, HOUR_MS // 2)), random)


def _set_clocks(life: Life, error_ms: int, random: Random) -> str:
    running = life.cluster.running()
    chosen = running if random.random() < 0.7 else [random.choice(running)]
    for broker in chosen:
        broker.set_clock(error_ms)
    life.trouble = Trouble.WRONG_CLOCKS
    life.model.clock_error_ms = error_ms
    life.groups.set_clocks_wrong()
    return f"by {error_ms // 1000:+} s on the brokers {[each.node for each in chosen]}"


async def end_trouble(life: Life) -> None:
    """Start the stopped broker, enlarge the disks, or correct the clocks."""
    members = [life.cluster.brokers[node] for node in life.files]
    for broker in members:
        if not broker.running:
            await _start(life, broker, life.files[broker.node])
    async with life.changing():
        for broker in members:
            broker.disk.capacity_bytes = None
            broker.set_clock(0)
        await life.require(
            "the brokers see their free space",
            lambda: not any(each.broker.manager.disk_nearly_full for each in members),
        )
    life.trouble = None
    life.model.clock_error_ms = life.model.unnoticed_lag_ms = 0
    life.model.may_lack_coordinator = False
    life.model.disturb()
