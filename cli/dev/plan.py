"""A plan lists a dev cluster's brokers, ports and directories, and is stored with its data."""

import json
import secrets
from collections.abc import Collection
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from metadata.input import files
from partitions.clients.tools.errors import Invalid, PreconditionFailed
from raftlog import free_ports
from raftlog.addresses import Address
from raftlog.disk.fs import OsFileSystem, replace_file

HOST = "127.0.0.1"
DEFAULT_NODES = 3
DEFAULT_PORT = 9092
PEER_PORT_DISTANCE = 100
"""A dev broker's port for Raft traffic from other brokers is its Kafka port plus this number."""
ADMIN_PORT_DISTANCE = 200
"""A broker's admin port is its Kafka port plus this."""
DEFAULT_STORE_PORT = 7001
PORT_MAX = 65535
REPLICATION_FACTOR_MAX = 3
VOTERS_MAX = 3
"""The first brokers of a larger cluster are voters of the metadata quorum, the others observers."""
CONSUMER_HEARTBEAT_MS = 500
"""Consumers heartbeat often, because that is how they learn of changes in their group."""
WAL_SEGMENT_BYTES = 16 * 1024 * 1024
"""Smaller than a server's, because each broker writes two segments of zeros at its first start."""
PLAN_FILE = "dev.json"
FORMAT = 2
"""The plan file's version. Format 1 did not record which directories were formatted."""


@dataclass(frozen=True, slots=True)
class BrokerPlan:
    """One broker of `quorate dev`. `directory` is its directory id of 16 bytes."""

    id: int
    directory: bytes
    kafka: Address
    peer: Address
    admin: Address
    root: Path
    formatted: bool = False
    """Once this is set, a missing data directory counts as lost, and is not formatted again."""
    store: Address | None = None
    """Where the broker serves the key-value store, if it does. Chosen at each start, and not
    saved."""

    @property
    def data(self) -> Path:
        """Return the broker's data directory, `log.dirs`."""
        return self.root / f"broker-{self.id}" / "data"

    @property
    def config(self) -> Path:
        """Return the path of the broker's settings file."""
        return self.root / f"broker-{self.id}" / "broker.toml"

    @property
    def log(self) -> Path:
        """Return the path of the file that receives the broker's log output."""
        return self.root / f"broker-{self.id}" / "broker.log"


@dataclass(frozen=True, slots=True)
class DevPlan:
    """A whole cluster of `quorate dev`: its id and its brokers."""

    cluster_id: str
    brokers: tuple[BrokerPlan, ...]
    secure: bool = False
    """If true, clients authenticate over TLS, and brokers have certificates."""

    @property
    def bootstrap(self) -> str:
        """Return the Kafka addresses of all brokers, in the form that `--bootstrap` takes."""
        return ",".join(str(broker.kafka) for broker in self.brokers)

    @property
    def is_default(self) -> bool:
        """Return whether the cluster is on the default port, where commands without options
        look."""
        return self.brokers[0].kafka.port == DEFAULT_PORT

    @property
    def store(self) -> str | None:
        """Return the key-value store's addresses for `--address`, or None if it is not served."""
        return ",".join(str(broker.store) for broker in self.brokers if broker.store) or None

    @property
    def voters(self) -> tuple[BrokerPlan, ...]:
        """Return the initial voters of the metadata quorum."""
        return self.brokers[:VOTERS_MAX]

    @property
    def majority(self) -> int:
        """Return how many voters must run for the cluster to have a controller."""
        return len(self.voters) // 2 + 1

    def log_of(self, service: str) -> Path:
        """Return the log file of a service that runs beside the brokers, such as the console."""
        return self.brokers[0].root / f"{service}.log"

    def with_formatted(self, brokers: Collection[int]) -> DevPlan:
        """Return a copy of this cluster layout in which the data directories of the brokers with
        these ids are marked as formatted."""
        marked = [replace(b, formatted=b.formatted or b.id in brokers) for b in self.brokers]
        return replace(self, brokers=tuple(marked))

    def addresses(self) -> list[Address]:
        """Return all addresses that the brokers will bind."""
        return [
            address
            for broker in self.brokers
            for address in (broker.kafka, broker.peer, broker.admin, broker.store)
            if address is not None
        ]


def obtain(root: Path, nodes: int | None, port: int | None, *, secure: bool = False) -> DevPlan:
    """Load a dev cluster's layout (its brokers, ports and directories) from `root`, or create and
    save a new one there.

    `nodes`, `port` and `secure` are the user's options, None or False when not given. An option
    that contradicts the saved layout raises PreconditionFailed, because the data directories
    contain the voters' addresses and the first users. While no directory is formatted yet (because
    a port was taken, for example), the layout is replaced instead.
    """
    path = root / PLAN_FILE
    plan = load(path) if path.exists() else None
    if plan is not None and (_was_made(plan) or _is_as_wanted(plan, nodes, port, secure)):
        _check_kept(plan, path, nodes, port, secure)
        return _with_admin_ports(plan, path)
    plan = create(root, nodes or DEFAULT_NODES, DEFAULT_PORT if port is None else port)
    plan = replace(plan, secure=secure)
    save(plan, path)
    return plan


def with_store(plan: DevPlan, port: int | None) -> DevPlan:
    """Return a copy of a dev cluster's layout in which the brokers also serve the key-value store,
    on consecutive ports from `port`.

    0 picks free ports. None means the store's default ports if the cluster is on the default Kafka
    port, and free ports otherwise.
    """
    count = len(plan.brokers)
    if port is None:
        port = DEFAULT_STORE_PORT if plan.is_default else 0
    if port + count - 1 > PORT_MAX:
        raise Invalid(
            f"--store-port {port} is too high for {count} brokers: at most {PORT_MAX - count + 1}"
        )
    ports = range(port, port + count) if port else _pick(count)
    pairs = zip(plan.brokers, ports, strict=True)
    return replace(plan, brokers=tuple(replace(b, store=Address(HOST, p)) for b, p in pairs))


def with_kafka_port(plan: DevPlan, port: int) -> DevPlan:
    """Return a copy in which the first broker has this Kafka port, and all other ports stay."""
    first, *others = plan.brokers
    return replace(plan, brokers=(replace(first, kafka=Address(HOST, port)), *others))


def _pick(count: int) -> list[int]:
    try:
        return free_ports.pick(count)
    except OSError as error:
        raise PreconditionFailed(str(error.strerror)) from error


def create(root: Path, nodes: int, port: int) -> DevPlan:
    """Create a plan whose Kafka ports are consecutive from `port`. A port of 0 picks free ones."""
    if port == 0:
        picked = _pick(3 * nodes)
        kafka, peer, admin = picked[:nodes], picked[nodes : 2 * nodes], picked[2 * nodes :]
    else:
        kafka = [port + number for number in range(nodes)]
        peer = [each + PEER_PORT_DISTANCE for each in kafka]
        admin = [each + ADMIN_PORT_DISTANCE for each in kafka]
    if set(kafka) & set(peer):
        raise Invalid(
            f"{nodes} brokers are too many: at most {PEER_PORT_DISTANCE} brokers fit, "
            "or their ports would overlap"
        )
    if max(admin) > PORT_MAX:
        highest = PORT_MAX - ADMIN_PORT_DISTANCE - nodes + 1
        raise Invalid(
            f"--port {port} is too high for {nodes} brokers: the admin ports would "
            f"go up to {max(admin)}, and the highest port is {PORT_MAX}. At most --port {highest}"
        )
    brokers = tuple(
        BrokerPlan(
            number + 1,
            secrets.token_bytes(16),
            Address(HOST, kafka[number]),
            Address(HOST, peer[number]),
            Address(HOST, admin[number]),
            root,
        )
        for number in range(nodes)
    )
    return DevPlan(new_cluster_id(), brokers)


def new_cluster_id() -> str:
    """Return a random cluster id in Kafka's form: 16 bytes as 22 characters of URL-safe base64."""
    return secrets.token_urlsafe(16)


def settings(broker: BrokerPlan, nodes: int, *, fsync: bool) -> dict[str, str | int | bool]:
    """Return the settings for one broker of a dev cluster that has `nodes` brokers."""
    wanted: dict[str, str | int | bool] = {
        "node.id": broker.id,
        "listeners": f"PLAINTEXT://{broker.kafka}",
        "advertised.listeners": f"PLAINTEXT://{broker.kafka}",
        "peer.listener": str(broker.peer),
        "admin.listener": str(broker.admin),
        "log.dirs": str(broker.data),
        "default.replication.factor": min(nodes, REPLICATION_FACTOR_MAX),
        "offsets.topic.replication.factor": min(nodes, REPLICATION_FACTOR_MAX),
        "transaction.state.log.replication.factor": min(nodes, REPLICATION_FACTOR_MAX),
        "share.coordinator.state.topic.replication.factor": min(nodes, REPLICATION_FACTOR_MAX),
        "wal.part.bytes": WAL_SEGMENT_BYTES,
        # No wait for more members, as in Kafka's example file: users of `dev` would wait each time.
        "group.initial.rebalance.delay.ms": 0,
        "group.consumer.heartbeat.interval.ms": CONSUMER_HEARTBEAT_MS,
        "group.consumer.min.heartbeat.interval.ms": CONSUMER_HEARTBEAT_MS,
    }
    if broker.store is not None:
        wanted["store.listener"] = str(broker.store)
    return wanted if fsync else {**wanted, "unsafe.no.fsync": True}


def toml(wanted: dict[str, str | int | bool]) -> str:
    """Format settings as flat TOML. JSON's strings, numbers and booleans are valid TOML too."""
    lines = (
        f"{json.dumps(key)} = {json.dumps(value, ensure_ascii=False)}"
        for key, value in wanted.items()
    )
    return "\n".join(["# Written by `quorate dev` at every start.", *lines, ""])


def save(plan: DevPlan, path: Path) -> None:
    """Write a dev cluster's layout to a JSON file, atomically and durably."""
    brokers = [
        {
            "id": broker.id,
            "directory": broker.directory.hex(),
            "kafka": broker.kafka.port,
            "peer": broker.peer.port,
            "admin": broker.admin.port,
            "formatted": broker.formatted,
        }
        for broker in plan.brokers
    ]
    document = {
        "format": FORMAT,
        "cluster_id": plan.cluster_id,
        "secure": plan.secure,
        "brokers": brokers,
    }
    path.parent.mkdir(parents=True, exist_ok=True)
    replace_file(OsFileSystem(path.parent), path.name, json.dumps(document, indent=1).encode())


def load(path: Path) -> DevPlan:
    """Read a dev cluster's layout from its JSON file. Raises PreconditionFailed if the file is
    invalid."""
    try:
        document = files.read_json(path, files.SETTINGS)
        if document["format"] not in (1, FORMAT):
            raise ValueError(f"format {document['format']!r}")
        brokers = tuple(_broker(path.parent, about) for about in document["brokers"])
        plan = DevPlan(str(document["cluster_id"]), brokers, bool(document.get("secure", False)))
        return plan if document["format"] == FORMAT else _from_format_1(plan)
    except (OSError, ValueError, KeyError, TypeError, OverflowError, RecursionError) as error:
        raise PreconditionFailed(
            f"{path} is not a plan this version can read ({error}); use another --data-dir"
        ) from error


def _broker(root: Path, about: dict[str, Any]) -> BrokerPlan:
    return BrokerPlan(
        int(about["id"]),
        bytes.fromhex(about["directory"]),
        Address(HOST, int(about["kafka"])),
        Address(HOST, int(about["peer"])),
        Address(HOST, int(about.get("admin", 0))),
        root,
        bool(about.get("formatted", False)),
    )


def _with_admin_ports(plan: DevPlan, path: Path) -> DevPlan:
    """Give an admin port to each broker that has none because an older release saved the dev
    cluster's layout, and save the layout again."""
    lacking = [broker for broker in plan.brokers if not broker.admin.port]
    if not lacking:
        return plan
    picked = dict(zip([b.id for b in lacking], _pick(len(lacking)), strict=True))
    brokers = [
        replace(b, admin=Address(HOST, picked.get(b.id, b.admin.port))) for b in plan.brokers
    ]
    plan = replace(plan, brokers=tuple(brokers))
    save(plan, path)
    return plan


def _from_format_1(plan: DevPlan) -> DevPlan:
    """Upgrade a dev cluster's layout from file format 1, which did not record the formatted
    directories.

    The releases that wrote format 1 formatted all directories before they started any broker. So if
    any broker has a log file, all directories are marked as formatted.
    """
    ran = any(broker.log.exists() for broker in plan.brokers)
    return plan.with_formatted([broker.id for broker in plan.brokers] if ran else [])


def _was_made(plan: DevPlan) -> bool:
    """Return whether any data directory of the dev cluster has been created, after which its
    brokers and ports can no longer be changed."""
    return any(broker.formatted or broker.data.exists() for broker in plan.brokers)


def _is_as_wanted(plan: DevPlan, nodes: int | None, port: int | None, secure: bool) -> bool:
    same = nodes in (None, len(plan.brokers)) and port in (None, plan.brokers[0].kafka.port)
    return same and secure == plan.secure


def _check_kept(
    plan: DevPlan, path: Path, nodes: int | None, port: int | None, secure: bool
) -> None:
    kept_port = plan.brokers[0].kafka.port
    if nodes is not None and nodes != len(plan.brokers):
        wrong = f"--nodes {nodes}, but {path.parent} holds a cluster of {len(plan.brokers)}"
    elif port not in (None, 0, kept_port):
        wrong = f"--port {port}, but the cluster in {path.parent} was made for port {kept_port}"
    elif secure and not plan.secure:
        wrong = f"--secure, but the cluster in {path.parent} was made without it"
    else:
        return
    raise PreconditionFailed(f"{wrong}; leave the option out, or use another --data-dir")
