"""For each row of the table of ACLs, a cluster in which the command has something to do."""

import re
from base64 import b64encode
from collections.abc import Callable, Sequence
from copy import deepcopy
from pathlib import Path
from typing import NamedTuple
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener

from partitions.testing import SimCluster
from tests.cli.acls.kit import PASSWORD, USER, LiveSite, SimSite, Site
from tests.kits.live.cluster import STOP_S
from tests.kits.sim.clusters import batch_of

Step = str | Callable[..., object]
"""A command of the administrator, or a function of the site."""
TIERS = {"remote.log.storage.url": "s3://b", "remote.log.manager.task.interval.ms": "200"}
TIERS["remote.log.storage.request.timeout.ms"] = "500"


class Scene(NamedTuple):
    line: str
    """The command. `+` stands for the row's usage."""
    steps: Sequence[Step] = ()
    check: str = ""
    """A command of the administrator that shows an effect, beyond that on topics and groups."""
    destroys: bool = False
    """CI runs only these."""
    nodes: int = 1
    """Simulated brokers; 0 for a real one."""
    settings: dict[str, str] | None = None
    serves: Callable[[str], str] | None = None
    """For a command that runs until it is stopped: makes its result from its first line."""
    code: int = 0
    """The administrator's exit code."""
    varies: str = ""
    """A pattern for what differs between two runs."""


def records(site: Site) -> None:
    site.write("TOPIC", b"one", b"two", key=b"k")


def files(site: Site) -> None:
    Path("FILE").write_text('[topics.TOPIC]\npartitions = 2\nconfig.retention.ms = "30d"\n')
    Path("lines").write_text("one\n")
    Path("broker.toml").write_text('"node.id" = 1\n"log.dirs" = "data"\n')


def waiting(site: Site, topic: str = "delay.TOPIC") -> None:
    site.write(topic, b"later", key=b"k", headers=(("deliver-after", b"1h"),))


def refused(site: SimSite) -> None:
    site.write("delay.TOPIC", b"no schema", headers=(("deliver-after", b"2s"),))
    site.admin("topic alter TOPIC -c confluent.value.schema.validation=true")
    site.sleep(3)
    site.admin("topic alter TOPIC -d confluent.value.schema.validation")


def dead_letter(site: LiveSite) -> None:
    site.write("QUEUE", b"bad")
    site.admin("queue work QUEUE -e -- sh -c 'exit 65'")


def uploaded(site: SimSite) -> None:
    """The objects of a topic that another cluster has left."""
    lost = SimCluster(2, nodes=1, settings=TIERS)
    lost.start()
    client = lost.client()
    tiered = {"remote.storage.enable": "true", "segment.bytes": "1024", "retention.ms": "-1"}
    lost.run(client.create_topic("TOPIC", 1, 1, tiered))
    for _ in range(3):
        lost.run(client.produce("TOPIC", 0, batch_of(b"x" * 600)))
    lost.run(lost.network().sleep(5))
    for key, data in lost.world.bucket.objects.items():
        site.cluster.world.bucket.objects[key.replace("simulated/", "lost/")] = data


def stale_copy(site: SimSite) -> None:
    """The broker runs on an old copy of its disk, and the object store has later records."""
    broker = site.cluster.brokers[1]

    def upload_and_restart(disk: object = None) -> object:
        for _ in range(3):
            site.write("TOPIC", b"x" * 600)
        site.sleep(3)
        site.run(broker.stop())
        copy = deepcopy(broker.disk)
        if disk is not None:
            broker.find_disk(disk)
        broker.start()
        site.sleep(3)
        return copy

    site.admin("topic create TOPIC -p 1 -c remote.storage.enable=true -c segment.bytes=1024")
    upload_and_restart(upload_and_restart())


def register(first_line: str) -> str:
    """Register a schema, which a registry only does with all its permissions."""
    url = re.search(r"http://[\d.:]+", first_line)[0]
    login = {"Authorization": "Basic " + b64encode(f"{USER}:{PASSWORD}".encode()).decode()}
    headers = login | {"Content-Type": "application/json"}
    request = Request(f"{url}/subjects/s/versions", rb'{"schema": "\"int\""}', headers)
    try:
        response = build_opener(ProxyHandler({})).open(request, timeout=STOP_S)
    except HTTPError as error:
        response = error
    with response:
        return response.read().decode()


def lose_3(site: SimSite) -> None:
    site.kill(3)


def new_disk_for_3(site: SimSite) -> None:
    site.kill(3)
    brokers = site.cluster.brokers
    brokers[3].lose_disk()
    brokers[3].format([brokers[1], brokers[2]])
    site.cluster.start()
    site.sleep(10)


def mirrored(site: LiveSite) -> None:
    assert site.serve(f"mirror run --from {site.source.broker.open}").code == 0


def in_source(*steps: Step) -> Callable[[LiveSite], None]:
    return lambda site: site.source.prepare(steps)


TOPIC = ("topic create TOPIC -p 1 -c max.message.bytes=5000", records)
GROUP = (*TOPIC, "group reset-offsets GROUP --topic TOPIC --to-offset 1 --execute")
QUEUE = ("queue create QUEUE -p 1",)
DELAY = (*TOPIC, "delay create TOPIC", waiting)
OPEN = (*TOPIC, lambda site: site.begin("ID", "TOPIC"))
HANGING = (*OPEN, "txn abort --id ID --yes", lambda site: site.hang("TOPIC"))
COMPACTED = (*TOPIC, "topic alter TOPIC -c cleanup.policy=compact")
QUOTA = "quota set --user bob producer_byte_rate=1MB/s"
ON_THREE = ("topic create TOPIC -p 1 -r 3", "topic reassign TOPIC --brokers 1,2,3", records)
ON_FIRST = ("broker drain 2", "broker drain 3", "topic create TOPIC -p 3 -r 1")
ALL = (
    *GROUP,
    "delay create TOPIC",
    waiting,
    "config set --group GROUP share.auto.offset.reset=earliest",
    "config set --cluster log.retention.ms=30d",
    "acl create bob --produce TOPIC",
)
BEFORE = ("topic create OLD -p 1", "group reset-offsets OLD --topic OLD --to-earliest --execute")
CHANGES = (
    *("topic add-partitions OLD --total 2", "group delete OLD"),
    *("topic alter TOPIC -c retention.ms=9d", records, "topic trim TOPIC --before 1"),
    "group reset-offsets GROUP --topic TOPIC --to-latest --execute",
    "config set --group GROUP share.auto.offset.reset=latest",
    *("config set --cluster log.retention.ms=31d", "acl create bob --produce NEW"),
)
BOBS = "acl list --principal bob"
COPIED = f"{BOBS}; config list --group GROUP --changed; config list --cluster --changed"
TIME = r"\d{4}-\d\d-\d\d[T ][\d:.+]+Z?"
NUMBERS = r"[\d.]+"

SCENES = {
    "topic list": Scene("+", TOPIC),
    "topic describe TOPIC": Scene("+ --offsets", TOPIC),
    "topic create TOPIC": Scene("+"),
    "topic alter TOPIC": Scene("+ -c retention.ms=1d", TOPIC),
    "topic add-partitions TOPIC": Scene("+ --total 2", TOPIC),
    "topic compact TOPIC": Scene("+", COMPACTED),
    "topic compact TOPIC --now": Scene("+", COMPACTED, destroys=True),
    "topic trim TOPIC": Scene("+ --everything", TOPIC, destroys=True),
    "topic delete TOPIC": Scene("+", TOPIC, destroys=True),
    "topic reassign TOPIC": Scene("+ --brokers 1,2", ON_THREE, destroys=True, nodes=3),
    "topic restore --list": Scene("+", [uploaded], settings=TIERS),
    "topic restore TOPIC": Scene("+", [uploaded], settings=TIERS),
    "topic resume TOPIC --discard": Scene(
        "+",
        [stale_copy, "cluster take-over --force", lambda site: site.sleep(3)],
        destroys=True,
        settings=TIERS,
    ),
    "apply FILE, to create TOPIC": Scene("+ --wait 5", [files]),
    "apply FILE, to change TOPIC": Scene("+ --wait 5", [files, *TOPIC]),
    "container apply, to create TOPIC": Scene("+ --config broker.toml --wait 0", [files]),
    "produce TOPIC": Scene("+ -f lines", [files, *TOPIC], nodes=0),
    "produce TOPIC --delay": Scene("+ 1h -f lines", [files, *DELAY], nodes=0),
    "consume TOPIC": Scene("+ --from-beginning -e", TOPIC, nodes=0),
    "consume TOPIC --group GROUP": Scene("+ -e", GROUP, nodes=0),
    "sql 'from TOPIC'": Scene("sql 'select _value from TOPIC'", TOPIC, nodes=0),
    "bench": Scene("+ --num-records 10 --warmup-records 0 -p 1", nodes=0, varies="(?s).+"),
    "schema check-topic": Scene(
        "+",
        [
            "topic create _schemas -p 1 -c cleanup.policy=compact",
            lambda site: site.write("_schemas", b"{}", key=b'{"keytype":"NOOP"}'),
        ],
    ),
    "registry serve": Scene("+ --listen 0 --timeout 3", nodes=0, serves=register),
    "console": Scene("+ --listen 0", nodes=0, serves=str, varies=NUMBERS),
    "queue create QUEUE": Scene(
        "+",
        # Unlike the administrator, a user becomes the owner.
        check="config unset --group QUEUE errors.deadletterqueue.owner;"
        "config list --group QUEUE --changed",
    ),
    "queue create QUEUE --if-not-exists, if it exists": Scene(
        "+ --deliveries 2", QUEUE, "config list --group QUEUE --changed"
    ),
    "queue alter QUEUE": Scene("+ --backoff 1s", QUEUE, "config list --group QUEUE --changed"),
    "queue list": Scene(
        "+",
        [
            *(*QUEUE, "delay create QUEUE", lambda site: waiting(site, "delay.QUEUE")),
            lambda site: site.write("dlq.QUEUE", b"dead"),
        ],
    ),
    "queue delete QUEUE --topic QUEUE --topic dlq.QUEUE": Scene(
        "+", [*QUEUE, dead_letter], "topic list", destroys=True, nodes=0
    ),
    "queue send QUEUE": Scene("+ message", QUEUE, nodes=0),
    "queue work QUEUE": Scene(
        "+ -e -- sh -c 'cat; exit 65'", [*QUEUE, lambda site: site.write("QUEUE", b"job")], nodes=0
    ),
    "queue dead-letters QUEUE": Scene("+", [*QUEUE, dead_letter], nodes=0),
    "queue dead-letters QUEUE --replay": Scene("+", [*QUEUE, dead_letter], nodes=0),
    "delay create TOPIC": Scene("+", TOPIC),
    "delay list": Scene("+", DELAY, varies=TIME),
    "delay list delay.TOPIC": Scene("+", DELAY, varies=TIME),
    "delay describe delay.TOPIC": Scene("+", DELAY, varies=TIME),
    "delay cancel delay.TOPIC --offset": Scene("+ 0 -p 0", DELAY, destroys=True),
    "delay cancel delay.TOPIC --offset --dry-run": Scene(
        "delay cancel delay.TOPIC --offset 0 -p 0 --dry-run", DELAY
    ),
    "delay cancel delay.TOPIC --key": Scene("+ k", DELAY, destroys=True),
    "delay retry delay.TOPIC": Scene("+ --all", [*DELAY, refused]),
    "delay drop delay.TOPIC": Scene("+ --all", [*DELAY, refused], destroys=True),
    "group list": Scene("+", GROUP),
    "group describe GROUP": Scene("+", GROUP),
    "group reset-offsets GROUP --topic TOPIC": Scene(
        "+ --to-latest --execute", GROUP, destroys=True
    ),
    "group delete-offsets GROUP --topic TOPIC": Scene("+", GROUP, destroys=True),
    "group delete GROUP": Scene("+", GROUP, destroys=True),
    "group delete --all-groups": Scene("+", GROUP, destroys=True),
    "txn list": Scene("+", OPEN, varies=r"\d{6,}"),
    "txn list --hanging": Scene("+", HANGING, varies=r"\d{6,}"),
    "txn describe ID": Scene("+", OPEN, varies=r"\d{6,}"),
    "txn abort --id ID": Scene("+ --yes", OPEN, destroys=True),
    "txn abort TOPIC": Scene("+ 0 --start-offset 4 --yes", HANGING, destroys=True),
    "config list --topic TOPIC": Scene("+", TOPIC),
    "config list --cluster": Scene("+"),
    "config describe --group GROUP": Scene("+ share.auto.offset.reset"),
    "config describe --broker": Scene("+ 1 log.retention.ms"),
    "config set --topic TOPIC": Scene("+ retention.ms=1d", TOPIC),
    "config set --group GROUP": Scene("+ share.auto.offset.reset=earliest"),
    "config set --cluster": Scene("+ log.retention.ms=30d"),
    "config unset --topic TOPIC": Scene("+ max.message.bytes", TOPIC, destroys=True),
    "quota list": Scene("+", [QUOTA]),
    "quota set": Scene(QUOTA, check="quota list"),
    "quota delete": Scene("+ --user bob producer_byte_rate", [QUOTA], "quota list", destroys=True),
    "acl list": Scene(BOBS, ["acl create bob --produce t"]),
    "acl create": Scene("+ bob --produce t", check=BOBS),
    "acl delete": Scene("+ bob", ["acl create bob --produce t"], BOBS, destroys=True),
    "user list": Scene("+", ["user create bob --generate"]),
    "user create": Scene("+ bob --generate", check="user list", varies=r"\S{20,}"),
    "user passwd": Scene("+ bob --generate", ["user create bob --generate"], varies=r"\S{20,}"),
    "user delete": Scene("+ bob", ["user create bob --generate"], "user list", destroys=True),
    "security check": Scene("+", code=1),
    "cluster health": Scene("+", ON_THREE, nodes=3),
    "cluster status": Scene("+", [*ON_THREE, lose_3], nodes=3, code=1),
    "cluster quorum": Scene("+", varies=NUMBERS),
    "cluster balance": Scene(
        "+ --sample 0",
        [*ON_FIRST, "broker drain 2 --undo", "broker drain 3 --undo"],
        nodes=3,
    ),
    "cluster balance --leaders-only": Scene(
        "+", [*ON_THREE, "broker drain 1", "broker drain 1 --undo"], nodes=3
    ),
    "cluster operations list": Scene("+"),
    "cluster operations cancel": Scene(
        "+ 3",
        [*ON_THREE, lambda site: site.command("broker decommission 3 --wait 0")],
        destroys=True,
        nodes=4,
    ),
    "cluster voters add": Scene("+ 3", ["cluster voters remove 3"], nodes=3),
    "cluster voters remove": Scene("+ 3", destroys=True, nodes=3),
    "cluster upgrade": Scene("+"),
    "cluster take-over": Scene(
        "+ --force", [stale_copy], destroys=True, settings=TIERS, varies=NUMBERS
    ),
    "broker list": Scene("+"),
    "broker can-stop": Scene("+ 1", ON_THREE, nodes=3),
    "broker drain": Scene("+ 1", ON_THREE, nodes=3),
    "broker decommission": Scene("+ 3", ON_THREE, destroys=True, nodes=4),
    "broker replace": Scene("+ 3 --with 4", [*ON_THREE, lose_3], destroys=True, nodes=4),
    "broker re-replicate": Scene("+ 3", [*ON_THREE, new_disk_for_3], destroys=True, nodes=4),
    "broker remove": Scene("+ 3", ["cluster voters remove 3", lose_3], destroys=True, nodes=3),
    "broker loggers": Scene("+"),
    "broker loggers LEVELS": Scene("broker loggers --reset kafka.request.logger"),
    "client list": Scene("+", varies="(?s)\n.+"),
    "log dirs": Scene("+", TOPIC),
    "debug bundle": Scene("+ --output-file bundle.tar.gz", GROUP, nodes=0, varies=r" *[\d.]+ *"),
    "backup create": Scene("+ saved", ALL, nodes=0, varies=f"{TIME}|{NUMBERS}"),
    "backup restore": Scene(
        "+ saved",
        [*ALL, "backup create saved", LiveSite.clear],
        COPIED,
        nodes=0,
        varies=f"{TIME}|{NUMBERS}",
    ),
}
for _side in ("source", "target"):
    SCENES |= {
        f"mirror run, in the {_side}": Scene(
            "+",
            [in_source(*ALL, *BEFORE), mirrored, in_source(*CHANGES, "topic create NEW -p 1")],
            COPIED,
            nodes=0,
            serves=str,
            varies=TIME,
        ),
        f"mirror status, in the {_side}": Scene("+", [in_source(*ALL), mirrored], nodes=0),
        f"mirror promote, in the {_side}": Scene(
            "+ --wait 0", [in_source(*ALL, *BEFORE), mirrored, in_source(*CHANGES)], COPIED, nodes=0
        ),
    }
