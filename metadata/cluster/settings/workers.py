"""Derives the settings of several brokers, called workers, that run on one machine from one
configuration (`broker.workers`).

Worker 0 uses the configured node id, ports and directory unchanged, so a machine can get more
workers later. Worker N has the same settings, except for

- `node.id`, which is N x 1000 higher, so that it does not collide with other machines' ids;
- the ports of the listeners, including the advertised ones, which are N higher;
- `log.dirs`, which is the subdirectory `worker-N` of worker 0's directory;
- the key-value store's listeners, which it lacks, because only worker 0 can be an initial voter.

The configured `admin.listener` serves the whole machine. Each worker N has its own on loopback, at
a port that is N + 1 higher.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import combinations
from typing import Any

from metadata.cluster.settings.addresses import WILDCARDS, Endpoint, parse_address

WORKERS_MAX = 64
ID_DISTANCE = 1000
PORT_MAX = 65535
STORE_LISTENERS = ("store.listener", "store.etcd.listener")
_LOOPBACK = "127.0.0.1"


def node_id(first: int, number: int) -> int:
    """Return the node id of broker `number` among the brokers that share a machine
    (`broker.workers`). They are numbered from 0, and `first` is the node id of number 0."""
    return first + number * ID_DISTANCE


def directory(first: str, number: int) -> str:
    """Return the data directory of broker `number` among the brokers that share a machine
    (`broker.workers`). Number 0 uses `first`, and each other one a subdirectory of it."""
    return f"{first.rstrip('/')}/worker-{number}" if number else first


def worker_settings(values: Mapping[str, Any], number: int) -> dict[str, str]:
    """Return the settings, as text, that override the machine's configuration `values` for broker
    `number` of the several that run on it (`broker.workers`): its own node id, directory and
    listeners."""
    endpoints = _endpoints(values, number)
    clients = {
        name: ",".join([f"{each.name}://{each.address}" for each in endpoints[name]])
        for name in ("listeners", "advertised.listeners")
        if values[name]
    }
    others = {name: endpoints[name][0].address for name in endpoints if name not in clients}
    if number:
        others |= {name: "" for name in STORE_LISTENERS if values[name]}
    return {
        "broker.workers": "1",
        "node.id": str(node_id(values["node.id"], number)),
        "log.dirs": directory(values["log.dirs"], number),
        **clients,
        **others,
    }


def worker_problems(values: Mapping[str, Any]) -> Iterator[str]:
    """Yield a message for each reason why `broker.workers` brokers cannot run on one machine with
    these settings, such as colliding ports or node ids."""
    workers = values["broker.workers"]
    if workers == 1:
        return
    voters = [voter.node for voter in values["controller.quorum.voters"] or ()]
    yield from id_problems(workers, values["node.id"], voters)
    admin = values["admin.listener"]
    if admin and not parse_address(admin)[1]:
        yield "admin.listener needs a port with several workers, whose own ports follow it"
    yield from _port_problems(values)


def id_problems(workers: int, node: int, voters: Iterable[int]) -> Iterator[str]:
    """Yield a message for each conflict of the workers' node ids. `voters` has the ids of the
    metadata quorum's initial voters."""
    if workers > 1 and node >= ID_DISTANCE:
        yield (
            f"node.id = {node} must be less than {ID_DISTANCE} with broker.workers = {workers}: "
            f"the other workers' ids are {ID_DISTANCE} apart, so that machines do not collide"
        )
    for other in {node_id(node, number) for number in range(1, workers)}.intersection(voters):
        yield (
            f"controller.quorum.voters: broker {other} would be on the same machine as {node}, and "
            "only the first broker of a machine can be an initial voter"
        )


def _port_problems(values: Mapping[str, Any]) -> Iterator[str]:
    bound: list[tuple[str, Endpoint]] = []
    if values["admin.listener"]:
        machines = Endpoint("admin.listener", *parse_address(values["admin.listener"]))
        bound.append(("the machine", machines))
    for number in range(values["broker.workers"]):
        for name, endpoints in _endpoints(values, number).items():
            for each in endpoints:
                if each.port > PORT_MAX:
                    yield f"{name}: worker {number} would have port {each.port}"
                if "advertised" not in name:
                    bound.append((f"worker {number}", each))
    for (one, first), (other, second) in combinations(bound, 2):
        if one != other and _collide(first, second):
            yield (
                f"{first.name} of {one} and {second.name} of {other} would both bind port "
                f"{first.port}: each worker's ports are one higher, so leave "
                f"{values['broker.workers']} ports for every listener, and one more for "
                "admin.listener"
            )
            return  # the others would mostly repeat it


def _collide(one: Endpoint, other: Endpoint) -> bool:
    same_host = one.host == other.host or one.host in WILDCARDS or other.host in WILDCARDS
    return one.port == other.port != 0 and same_host


def _endpoints(values: Mapping[str, Any], number: int) -> dict[str, tuple[Endpoint, ...]]:
    """Return the listeners' addresses for broker `number` of the several on one machine
    (`broker.workers`), by setting name. Listeners that are not configured are left out."""
    found = {
        name: tuple([_moved(each, number) for each in values[name]])
        for name in ("listeners", "advertised.listeners")
        if values[name]
    }
    single = ["peer.listener", "peer.advertised.listener", *(() if number else STORE_LISTENERS)]
    for name in single:
        if values[name]:
            found[name] = (_moved(Endpoint(name, *parse_address(values[name])), number),)
    if values["admin.listener"]:
        port = parse_address(values["admin.listener"])[1]
        found["admin.listener"] = (Endpoint("admin.listener", _LOOPBACK, port + number + 1),)
    return found


def _moved(endpoint: Endpoint, number: int) -> Endpoint:
    """Raise the endpoint's port by the worker's number. Port 0 stays, because it picks a free
    port."""
    return endpoint._replace(port=endpoint.port + number) if endpoint.port else endpoint
