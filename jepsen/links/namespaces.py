"""Hosts in network namespaces, connected by a bridge that drops packets on demand.

Namespaces have no names. Each one lives as long as a child process, which ends when its pipe
closes, so nothing remains even if this process is killed. Packets are dropped in the bridge,
without an error for either side. ARP passes, as if a router answered it.
"""

import json
import os
import shutil
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Final

from jepsen.links.links import CLIENT, SLOW_S, Effect, Link, Links

TOOLS = ("ip", "nft", "unshare", "nsenter")
COMMAND_S = 30.0
ACTIONS: Final[dict[Effect, str]] = {
    "cut": "{count} drop",
    "loss": "numgen random mod 10 < 3 {count} drop",
    "slow": "{count}",
}
"""Maps each network fault to the nftables action that injects it, and counts the affected packets.
The action for `slow` only counts, because netem adds the delay."""
NETEM_DELAY = "{0:g}ms {0:g}ms".format(sum(SLOW_S) / 2 * 1000)
"""The arguments of netem's `delay` for a slow link: the average added latency, and its
variation."""
_SUBNETS = 256
_PEERS = "peers"
"""The nftables counter of this name counts all packets between nodes."""
_TABLE = """
table bridge faults {
  chain forward {
    type filter hook forward priority 0; policy accept;
  }
}
flush chain bridge faults forward
"""


def missing() -> str | None:
    """Return why this machine cannot run the nodes in network namespaces that are joined by a
    filtering bridge, or None if it can."""
    if os.geteuid() != 0:
        return "only root can create network namespaces"
    absent = [tool for tool in TOOLS if shutil.which(tool) is None]
    if absent:
        return f"not installed: {', '.join(absent)} (Debian: iproute2, nftables)"
    tried = subprocess.run(
        ["unshare", "--net", "nft", "-f", "-"],
        input=_TABLE + _rule("cut", (1, 2), "198.18.0.1", "198.18.0.2"),
        capture_output=True,
        text=True,
        timeout=COMMAND_S,
        check=False,
    )
    if tried.returncode:
        return f"this kernel cannot filter on a bridge in a namespace: {tried.stderr.strip()}"
    return None


def lacks() -> dict[Effect, str]:
    """Return the network faults, such as `reorder`, that cannot be injected with network namespaces
    on this machine, each with the reason."""
    always: dict[Effect, str] = {"reorder": "only --links proxies can reorder requests"}
    if shutil.which("tc") is None:
        return always | {"slow": "not installed: tc (Debian: iproute2)"}
    command = ["unshare", "--net", "tc", "qdisc", "add", "dev", "lo", "root", "netem"]
    tried = subprocess.run(command, capture_output=True, timeout=COMMAND_S, check=False)
    why = "this kernel has no netem to delay packets; --links proxies works without it"
    return always | {"slow": why} if tried.returncode else always


class Switch(Links):
    """A test network in which each node has its own network namespace, and a Linux bridge between
    them drops or delays packets. Create it with `open_switch`.

    The nodes are numbered from 1 to `hosts`. The test's own process, which runs the clients, is
    attached to the bridge too.
    """

    kind = "namespaces"

    def __init__(self, hosts: int, stack: ExitStack) -> None:
        super().__init__()
        self._lacks = lacks()
        self.hosts = range(1, hosts + 1)
        self._subnet = _free_subnet()
        self._slow: frozenset[Link] = frozenset()
        self._inside = stack.enter_context(_namespace())
        self._namespaces = {host: stack.enter_context(_namespace()) for host in self.hosts}
        lines = ["link add bridge0 type bridge", "link set bridge0 up"]
        for host, pid in {**self._namespaces, CLIENT: os.getpid()}.items():
            port, name = f"port{host}", self._interface(host)
            lines += [
                f"link add {port} type veth peer name {name} netns {pid}",
                f"link set {port} master bridge0 up",
            ]
        self._ip(self._inside, lines)
        stack.callback(self._ip, self._inside, ["link delete bridge0", f"link delete port{CLIENT}"])
        for host, pid in {**self._namespaces, CLIENT: os.getpid()}.items():
            name = self._interface(host)
            up = [f"address add {self.address(host)}/24 dev {name}", f"link set {name} up"]
            self._ip(pid, up if host == CLIENT else ["link set lo up", *up])
        self._apply()

    def address(self, node: int) -> str:
        return f"198.18.{self._subnet}.{node}"

    def enter(self, node: int) -> list[str]:
        return _enter(self._namespaces[node])

    def hits(self, effect: Effect, links: Iterable[Link]) -> int:
        return self._packets({_counter(effect, link) for link in links})

    def is_bypassed(self) -> bool:
        return not self._packets({_PEERS})

    def _packets(self, names: set[str]) -> int:
        listed = json.loads(_run([*_enter(self._inside), "nft", "-j", "list", "counters"], ""))
        counters = [each["counter"] for each in listed["nftables"] if "counter" in each]
        return sum(each["packets"] for each in counters if each["name"] in names)

    def _apply(self) -> None:
        rules = [
            _rule(effect, link, *map(self.address, link))
            for effect in ACTIONS
            for link in self._all(effect)
        ]
        nodes = "{" + ", ".join(map(self.address, self.hosts)) + "}"
        count = _counted(_PEERS, nodes, nodes, "{count}")
        _run([*_enter(self._inside), "nft", "-f", "-"], "".join([_TABLE, count, *rules]))
        slow = self._all("slow")
        if slow != self._slow:
            lines = [line for host in [*self.hosts, CLIENT] for line in self._delays(host, slow)]
            _run([*_enter(self._inside), "tc", "-batch", "-"], "\n".join(lines) + "\n")
            self._slow = slow

    def _delays(self, host: int, slow: Iterable[Link]) -> Iterator[str]:
        """Yield the `tc` commands that delay the packets to this host on its slow links."""
        port = f"dev port{host}"
        yield f"qdisc replace {port} root noqueue"
        sources = [one for one, to in slow if to == host]
        if sources:
            yield f"qdisc replace {port} root handle 1: htb"
            yield f"class add {port} parent 1: classid 1:1 htb rate 10gbit quantum 60000"
            yield f"qdisc add {port} parent 1:1 netem delay {NETEM_DELAY}"
        for each in sources:
            match = f"u32 match ip src {self.address(each)}"
            yield f"filter add {port} parent 1: protocol ip {match} flowid 1:1"

    def _interface(self, host: int) -> str:
        return f"quorate{self._subnet}" if host == CLIENT else "eth0"

    def _ip(self, pid: int, lines: list[str]) -> None:
        _run([*_enter(pid), "ip", "-batch", "-"], "\n".join(lines) + "\n")


@contextmanager
def open_switch(hosts: int) -> Iterator[Switch]:
    """Create this many network namespaces, connected by a bridge, for the duration of a `with`
    block."""
    with ExitStack() as stack:
        yield Switch(hosts, stack)


@contextmanager
def _namespace() -> Iterator[int]:
    """Start a process that keeps a new network namespace alive, and yield its id. The process and
    the namespace end when the `with` block or the calling process does."""
    with subprocess.Popen(
        ["unshare", "--net", "sh", "-c", "echo ready; exec cat >/dev/null"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        start_new_session=True,
    ) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == b"ready\n", "cannot create a network namespace"
        yield holder.pid


def _counter(effect: Effect, link: Link) -> str:
    return f"{effect}_{link[0]}_{link[1]}"


def _rule(effect: Effect, link: Link, source: str, destination: str) -> str:
    return _counted(_counter(effect, link), source, destination, ACTIONS[effect])


def _counted(name: str, source: str, destination: str, action: str) -> str:
    """Return the nftables commands that apply `action` to packets from `source` to `destination`,
    and count them in the counter `name`. The counter keeps its value when the rule is removed."""
    action = action.format(count=f"counter name {name}")
    return (
        f"add counter bridge faults {name}\n"
        f"add rule bridge faults forward ip saddr {source} ip daddr {destination} {action}\n"
    )


def _enter(pid: int) -> list[str]:
    return ["nsenter", f"--target={pid}", "--net"]


def _free_subnet() -> int:
    """Return an x for which 198.18.x.0/24 is unused. These networks are reserved for tests (RFC
    2544)."""
    routes = _run(["ip", "-4", "route", "show", "table", "all"], "")
    start = os.getpid()
    free = [
        n % _SUBNETS
        for n in range(start, start + _SUBNETS)
        if f"198.18.{n % _SUBNETS}." not in routes
    ]
    assert free, "all of 198.18.0.0/16 is in use on this machine"
    return free[0]


def _run(command: list[str], text: str) -> str:
    done = subprocess.run(
        command, input=text, capture_output=True, text=True, timeout=COMMAND_S, check=False
    )
    assert done.returncode == 0, f"{' '.join(command)}: {done.stderr}\n{text}"
    return done.stdout
