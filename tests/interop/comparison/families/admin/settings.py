"""Settings of topics, groups and brokers."""

from random import Random

from partitions.protocol.wire import ApiKey
from tests.interop.comparison.client import Client
from tests.interop.comparison.families.choices import (
    BROKER,
    BROKER_LOGGER,
    GROUP,
    TOPIC,
    coin,
    mostly,
    some,
)
from tests.interop.comparison.run import Family

SET, DELETE, APPEND, SUBTRACT = range(4)
NUMBERS = ("-2", "-1", "0", "1", "+5", " 7 ", "007", "1.5", "1e3", "", "many", str(2**63 - 1))
OF_TOPICS = {
    "cleanup.policy": (
        *("compact", "delete", "compact,delete", "delete, compact", "Compact", "none"),
        *("delete,delete", ""),
    ),
    "compression.type": ("gzip", "zstd", "producer", "uncompressed", "none", "GZIP"),
    "compression.gzip.level": ("-1", "0", "1", "9", "10"),
    "compression.lz4.level": ("0", "1", "17", "18"),
    "compression.zstd.level": ("-131072", "0", "22", "23"),
    "delete.retention.ms": NUMBERS,
    "file.delete.delay.ms": NUMBERS,
    "flush.messages": NUMBERS,
    "flush.ms": NUMBERS,
    "index.interval.bytes": NUMBERS,
    "leader.replication.throttled.replicas": ("", "*", "0:1", "0:1, 1:1", "0", "*,0:1"),
    "max.compaction.lag.ms": NUMBERS,
    "max.message.bytes": ("-1", "0", "1000", "10485760", "104857600", str(2**31 - 1), str(2**31)),
    "message.timestamp.after.max.ms": NUMBERS,
    "message.timestamp.before.max.ms": NUMBERS,
    "message.timestamp.type": ("CreateTime", "LogAppendTime", "createtime"),
    "min.cleanable.dirty.ratio": ("0", "0.01", ".5", "1", "1.", "1e-2", "1.1", "-0.1", "half"),
    "min.compaction.lag.ms": NUMBERS,
    "min.insync.replicas": ("0", "1", "2", "10"),
    "preallocate": ("true", "FALSE", "yes"),
    "retention.bytes": NUMBERS,
    "retention.ms": NUMBERS,
    "segment.bytes": ("0", "1048576", "1073741824", str(2**31 - 1), str(2**31)),
    "segment.index.bytes": ("0", "4", "1024", "10485760"),
    "segment.jitter.ms": NUMBERS,
    "segment.ms": NUMBERS,
    "unclean.leader.election.enable": ("false", "False", "true", "0"),
    "no.such.setting": ("1",),
}
OF_GROUPS = {
    "consumer.heartbeat.interval.ms": ("0", "4999", "5000", "15000", "15001"),
    "consumer.session.timeout.ms": ("44999", "45000", "60000", "60001", "long"),
    "share.auto.offset.reset": (
        *("earliest", "latest", "EARLIEST", "none", "by_duration:PT1H", "by_duration"),
        "by_duration:-PT1H",
    ),
    "share.delivery.count.limit": ("1", "2", "10"),
    "share.heartbeat.interval.ms": ("4999", "5000", "15000", "15001"),
    "share.isolation.level": ("read_committed", "read_uncommitted", "READ_COMMITTED"),
    "share.record.lock.duration.ms": ("999", "15000", "60000"),
    "share.session.timeout.ms": ("44999", "45000", "60001"),
    "streams.num.standby.replicas": ("-1", "0", "2", "3"),
    "streams.session.timeout.ms": ("44999", "50000", "60001"),
    "no.such.setting": ("1",),
}
OF_BROKERS = {
    "log.retention.bytes": ("-1", "1073741824", "much"),
    "log.cleaner.delete.retention.ms": ("-1", "1000"),
    "log.cleanup.policy": ("delete", "none"),
    "max.connections": ("-1", "5000"),
    "compression.type": ("producer", "none"),
    "node.id": ("2",),
}
NEVER_SET = ("no.such.setting", "node.id")
DIFFERENT = (
    (TOPIC, "segment.bytes", "1048575"),
    (TOPIC, "no.such.setting", None),
    (GROUP, "share.delivery.count.limit", "11"),
    (GROUP, "share.record.lock.duration.ms", "60001"),
)


def of_topics(random: Random, client: Client) -> None:
    names = [client.topic("a").name, client.topic("b").name]
    _change(random, client, TOPIC, names, [client.name("none"), "", "a b"], OF_TOPICS)


def of_groups(random: Random, client: Client) -> None:
    names = [client.name("a"), client.name("b")]
    _change(random, client, GROUP, names, [""], OF_GROUPS)
    client.call(
        ApiKey.LIST_CONFIG_RESOURCES,
        resource_types=some(random, [TOPIC, BROKER, BROKER_LOGGER, 16, GROUP, 1], 0),
        only=lambda response: _only_own(client, response),
    )
    _reset(client, GROUP, names, OF_GROUPS)


def of_brokers(random: Random, client: Client) -> None:
    try:
        _change(random, client, BROKER, ["1", ""], ["one", "-1"], OF_BROKERS)
    finally:
        _reset(client, BROKER, ["1", ""], OF_BROKERS)
        client.settle()


def defaults(random: Random, client: Client) -> None:
    name, kind = client.topic().name, random.choice([TOPIC, GROUP])
    client.call(
        ApiKey.DESCRIBE_CONFIGS,
        when="a group's defaults" if kind == GROUP else "",
        resources=[
            {
                "resource_type": kind,
                "resource_name": name,
                "configuration_keys": random.choice([None, []]),
            }
        ],
        include_synonyms=coin(random),
        include_documentation=coin(random),
    )
    for kind in (0, 1, 64, BROKER_LOGGER):
        resource = {"resource_type": kind, "resource_name": random.choice([name, "", "2"])}
        for api in (ApiKey.ALTER_CONFIGS, ApiKey.INCREMENTAL_ALTER_CONFIGS):
            client.call(api, resources=[{**resource, "configs": []}])
        client.call(ApiKey.DESCRIBE_CONFIGS, resources=[{**resource, "configuration_keys": None}])


def validation(random: Random, client: Client) -> None:
    """What differs is only validated, so that both keep the same settings."""
    name = client.topic().name
    for kind, key, value in random.sample(DIFFERENT, 3):
        change = {"name": key, "value": value, "config_operation": DELETE if value is None else SET}
        client.call(
            ApiKey.INCREMENTAL_ALTER_CONFIGS,
            when="deleting an unknown setting" if value is None else f"`{key}={value}`",
            resources=[{"resource_type": kind, "resource_name": name, "configs": [change]}],
            validate_only=True,
        )


def _change(random, client, kind, names, odd_names, values) -> None:
    """Change a few settings several times, and describe them."""
    keys = some(random, list(values), 3, 3)
    for _ in range(6):
        incremental = kind == BROKER or random.random() < 0.7
        wanted = [mostly(random, each, *odd_names, share=0.07) for each in some(random, names)]
        wanted = list(dict.fromkeys(wanted))
        twice = mostly(
            random, [], wanted[:1], share=0.05 * incremental
        )  # else Kafka never responds
        client.call(
            ApiKey.INCREMENTAL_ALTER_CONFIGS if incremental else ApiKey.ALTER_CONFIGS,
            when="a broker's settings" if kind == BROKER else "",
            resources=[
                {
                    "resource_type": kind,
                    "resource_name": name,
                    "configs": _changes(random, keys, values, incremental) if name in names else [],
                }
                for name in wanted + twice
            ],
            validate_only=mostly(random, False, True),
        )
        client.settle() if kind == BROKER else client.catch_up()
        client.call(
            ApiKey.DESCRIBE_CONFIGS,
            resources=[
                {"resource_type": kind, "resource_name": name, "configuration_keys": keys}
                for name in wanted
            ],
            include_synonyms=coin(random),
            include_documentation=coin(random),
        )


def _changes(random: Random, keys: list[str], values: dict, incremental: bool) -> list[dict]:
    chosen = some(random, keys, 1, 2)
    changes = []
    for key in chosen + mostly(random, [], chosen[:1], share=0.05):
        change = {
            "name": key,
            "value": mostly(random, random.choice(values[key]), None, share=0.05),
        }
        if incremental and key not in NEVER_SET:
            is_list = key.endswith(("policy", "replicas")) and change["value"] in ("compact", "0:1")
            others = (DELETE, APPEND, SUBTRACT) if is_list or key.endswith("ms") else (DELETE,)
            change["config_operation"] = mostly(random, SET, *others, share=0.7 if is_list else 0.2)
            if change["config_operation"] == SUBTRACT and key.endswith("policy"):
                change["value"] = "none"  # the list must not become empty: see `DIFFERENT`
        changes.append(change)
    return changes


def _reset(client: Client, kind: int, names: list[str], values: dict) -> None:
    for name in names:
        resource = {"resource_type": kind, "resource_name": name}
        wanted = [{**resource, "configuration_keys": list(values)}]
        (found,) = client.ask(ApiKey.DESCRIBE_CONFIGS, resources=wanted).results
        changes = [
            {"name": each.name, "config_operation": DELETE, "value": None}
            for each in found.configs
            if not each.read_only
        ]
        client.ask(ApiKey.INCREMENTAL_ALTER_CONFIGS, resources=[{**resource, "configs": changes}])


def _only_own(client: Client, response) -> None:
    response.config_resources = [
        each
        for each in response.config_resources
        if each.resource_name.startswith(client.name("")) or each.resource_name == "1"
    ]


FAMILY = Family(
    "settings",
    [of_topics, of_topics, of_groups, of_topics, of_topics, of_groups, defaults, validation],
    [
        *(ApiKey.DESCRIBE_CONFIGS, ApiKey.ALTER_CONFIGS, ApiKey.INCREMENTAL_ALTER_CONFIGS),
        ApiKey.LIST_CONFIG_RESOURCES,
    ],
    seeds=160,
)
OF_THE_BROKER = Family("broker_settings", [of_brokers], [], seeds=10, alone=True)
