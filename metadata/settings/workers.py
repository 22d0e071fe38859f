"""The settings of several brokers on one machine (`broker.workers`).

Worker 0 is the broker that the settings describe, with its id, ports and directory: a machine can
get more workers later. Worker N has the same settings, except for

- `node.id`, which is N x 1000 higher, so that ids of machines with other numbers do not collide;
- the ports of listeners, which are N higher, also the advertised ones;
- `log.dirs`, which is the directory `worker-N` in that of worker 0;
- the listeners of the store, which only worker 0 has: the others are no initial voters.

`admin.listener` is the machine's. That of worker N is on loopback, at a port that is N + 1 higher.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import combinations
from typing import Any

from metadata.settings.addresses import WILDCARDS, Endpoint, parse_address

ID_DISTANCE = 1000
PORT_MAX = 65535
STORE_LISTENERS = ("store.listener", "store.etcd.listener")
_LOOPBACK = "127.0.0.1"


def node_id(first: int, number: int) -> int:
    """The id of worker `number` on the machine whose worker 0 has the id `first`."""
    return first + number * ID_DISTANCE


def directory(first: str, number: int) -> str:
    """The data directory of worker `number`."""
    return f"{first.rstrip('/')}/worker-{number}" if number else first


def worker_settings(values: Mapping[str, Any], number: int) -> dict[str, str]:
    """The settings of worker `number` that differ from `values`, as text."""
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
    """Yield a message for each reason why the configured workers cannot run on one machine."""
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
    """The addresses of worker `number`, by setting; those that are not set are left out."""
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
