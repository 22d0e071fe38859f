"""Drops packets on a remote machine, with an nftables table that belongs to one agent.

No other table is read or changed. Packets of SSH always pass, and between the node and the machine
of the run only the node's ports are affected. Two things end a cut whose agent was killed or hangs:
a guard process deletes the table when its pipe closes, and the kernel forgets addresses that are
not renewed.
"""

from __future__ import annotations

import math
import os
import re
import shutil
import subprocess
import time
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

COMMAND_S: Final = 20.0
LASTS: Final = 1.5
"""The kernel unblocks an address by itself after this multiple of the SSH timeout, unless the block
is renewed. It is above 1, so that a network partition lasts through any SSH outage that is too
short to abort the test."""
VERDICTS: Final = {"cut": "{} drop", "loss": "numgen random mod 10 < 3 {} drop"}
FROM_CLIENTS: Final = "from_clients"
TO_CLIENTS: Final = "to_clients"
_FROM_NODE: Final = ("input", "ip saddr @{}")
_OF_CLIENTS: Final = {
    FROM_CLIENTS: ("input", "ip saddr @{} meta l4proto {{ tcp, udp }} th dport @ports"),
    TO_CLIENTS: ("output", "ip daddr @{} meta l4proto {{ tcp, udp }} th sport @ports"),
}
_GUARD: Final = 'trap "" HUP INT TERM; cat >/dev/null; exec "$@"'


class Firewall:
    """An nftables table on a remote machine, which injects network faults by dropping packets. It
    is not thread-safe, and its methods raise OSError.

    There is a rule for each kind of fault and each link, such as `cut_from_2`, with an address set
    and a packet counter of the same name. A rule drops nothing while its set is empty.
    """

    def __init__(
        self, table: str, links: Mapping[str, Sequence[str]], ssh: Iterable[int], timeout_s: float
    ) -> None:
        """Create the nftables table `table`. `links` maps the name of each network link, such as
        `from_2`, to the IP addresses at its other end. `ssh` lists SSH's ports, which are never
        blocked."""
        self._table, self._links, self._timeout_s = table, links, timeout_s
        self._nft = _nft()
        self._active: Sequence[str] = ()
        self._renewed = 0.0
        self._guard = subprocess.Popen(
            ["sh", "-c", _GUARD, "sh", *self._nft, "delete", "table", "inet", table],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        self._run(_table(table, links, ssh))

    def publish(self, port: int) -> None:
        """Add a port to those that faults between the node and its clients affect."""
        self._run([f"add element inet {self._table} ports {{ {port:d} }}"])

    def activate(self, rules: Sequence[str]) -> None:
        """Let these rules drop packets, and no others."""
        lines = [f"flush set inet {self._table} {rule}" for rule in {*self._active, *rules}]
        for rule in rules:
            for address in self._links[rule.partition("_")[2]]:
                element = f"{address} timeout {math.ceil(LASTS * self._timeout_s)}s"
                lines.append(f"add element inet {self._table} {rule} {{ {element} }}")
        self._run(lines)
        self._active, self._renewed = rules, time.monotonic()

    def renew(self) -> None:
        """Keep the active firewall rules from expiring. Call this on each heartbeat from the
        machine that controls the test."""
        if self._active and time.monotonic() > self._renewed + self._timeout_s / 4:
            self.activate(self._active)

    def dropped(self) -> dict[str, int]:
        """Return how many packets each rule has dropped so far."""
        listed = self._run([f"list counters table inet {self._table}"])
        counters = re.findall(r"counter (\w+) \{\s*packets (\d+)", listed)
        return {rule: int(packets) for rule, packets in counters}

    def close(self) -> None:
        self._guard.communicate(timeout=COMMAND_S)

    def _run(self, lines: Iterable[str]) -> str:
        done = subprocess.run(
            [*self._nft, "-f", "-"],
            input="".join(f"{line}\n" for line in lines),
            capture_output=True,
            text=True,
            timeout=COMMAND_S,
            check=False,
        )
        if done.returncode:
            said = done.stderr.strip().partition("\n")[0]
            raise OSError(f"`{' '.join(self._nft)}` fails ({said})")
        return done.stdout


def _table(table: str, links: Iterable[str], ssh: Iterable[int]) -> list[str]:
    ports = ", ".join(f"{port:d}" for port in sorted(set(ssh)))
    lines = [f"add table inet {table}", f"add set inet {table} ports {{ type inet_service; }}"]
    for chain in ("input", "output"):
        lines += [
            f"add chain inet {table} {chain} {{ type filter hook {chain} priority -10; }}",
            f"add rule inet {table} {chain} tcp dport {{ {ports} }} accept",
            f"add rule inet {table} {chain} tcp sport {{ {ports} }} accept",
        ]
    for effect, verdict in reversed(VERDICTS.items()):  # so that a cut does not hide a loss
        for link in links:
            rule, (chain, match) = f"{effect}_{link}", _OF_CLIENTS.get(link, _FROM_NODE)
            action = verdict.format(f"counter name {rule}")
            lines += [
                f"add counter inet {table} {rule}",
                f"add set inet {table} {rule} {{ type ipv4_addr; flags timeout; }}",
                f"add rule inet {table} {chain} {match.format(rule)} {action}",
            ]
    return lines


def _nft() -> list[str]:
    """Return the command that runs `nft`, through sudo if that is necessary."""
    nft = shutil.which("nft")
    if nft is None:
        raise OSError("nft is not installed (Debian: nftables)")
    if os.geteuid() == 0:
        return [nft]
    if shutil.which("sudo") is None:
        raise OSError("nft needs root, and sudo is not installed")
    return ["sudo", "-n", nft]
