"""Compares a broker's settings with each other, to find likely mistakes in setting up a cluster.

Each rule guesses: a tunnel, a move or a cluster that will grow looks the same. So they only warn.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from itertools import combinations
from typing import cast

from metadata.cluster.settings.addresses import Endpoint, VoterAddress
from metadata.cluster.settings.loading import BrokerSettings
from metadata.cluster.settings.peers import GENERATE_SECRET, weak_secret
from raftlog.addresses import is_loopback, is_name, join, normal_host, split

Resolve = Callable[[str], Sequence[str]]
"""Returns the IP addresses of a host name, beginning with the one that a listener would bind. It
returns none if they are unknown."""

VOTERS = "controller.quorum.voters"
FACTOR = "default.replication.factor"
_COMMA = re.compile(r",\s*User:", re.IGNORECASE)
"""A comma between principals, unlike those in the subject of a certificate."""


def likely_mistakes(
    settings: BrokerSettings,
    node: int,
    voters: Sequence[VoterAddress],
    resolve: Resolve,
    *,
    has_met_peers: bool,
) -> list[str]:
    """Return a warning for each likely mistake in the settings of broker `node`.

    `storage format` may be given another `node` and other `voters` than the settings have. Once
    a broker `has_met_peers`, the cluster's metadata has the voters and their addresses. Its
    settings may then be outdated without harm.
    """
    hosts = _Hosts(resolve)
    others = [voter.host for voter in voters if voter.node != node]
    others += [split(address)[0] for address in settings.bootstrap]
    # A peer listener on loopback explains why its address is not the one among the voters.
    of_peers = [*_peers_on_loopback(settings, others, hosts)]
    of_peers = of_peers or [*_copied_address(settings, node, voters)]
    if not of_peers and not has_met_peers:
        of_peers = [*_own_entry(settings, node, voters, hosts)]
    return [
        *of_peers,
        *_guessable_secret(settings),
        *_unmatched_super_users(settings),
        *_shared_entries(voters),
        *_clients_on_loopback(settings, others, hosts),
        *(() if has_met_peers else _replication(settings, node, voters)),
    ]


class _Hosts:
    """Compares hosts, and resolves their names only if their spelling does not decide."""

    def __init__(self, resolve: Resolve) -> None:
        self._resolve = resolve

    def addresses(self, host: str) -> Sequence[str]:
        if is_loopback(host.lower()) and is_name(host):
            return ["127.0.0.1", "::1"]
        return self._resolve(host) if is_name(host) else [normal_host(host)]

    def loopback(self, host: str) -> str:
        """Return the loopback address that `host` stands for on this machine, or ""."""
        addresses = self.addresses(host)
        return addresses[0] if addresses and is_loopback(addresses[0]) else ""

    def are_same(self, one: str, other: str) -> bool:
        if _spelling(one) == _spelling(other):
            return True
        return not set(self.addresses(one)).isdisjoint(self.addresses(other))

    def may_be_same(self, one: str, other: str) -> bool:
        """Like `are_same`, but a name that does not resolve may also have the other's IP address,
        or be its short or its full name."""
        shorter, longer = sorted([_spelling(one), _spelling(other)], key=len)
        may_be_alias = is_name(one) != is_name(other) or longer.startswith(f"{shorter}.")
        if may_be_alias and not (self.addresses(one) and self.addresses(other)):
            return True
        return self.are_same(one, other)

    def any_remote(self, hosts: Sequence[str], own: str) -> bool:
        """Return whether one of `hosts` seems to be another machine than that of host `own`."""
        return any(not self.loopback(host) and not self.are_same(host, own) for host in hosts)


def _spelling(host: str) -> str:
    return normal_host(host).lower().removesuffix(".")


def _is_at(voter: VoterAddress, endpoint: Endpoint) -> bool:
    return (_spelling(voter.host), voter.port) == (_spelling(endpoint.host), endpoint.port)


def _copied_address(
    settings: BrokerSettings, node: int, voters: Sequence[VoterAddress]
) -> Iterator[str]:
    bound, advertised = settings.peer_listener, settings.peer_advertised_listener
    setting = "peer.listener" if advertised == bound else "peer.advertised.listener"
    own = next((voter for voter in voters if voter.node == node), None)
    for other in voters:
        if other is own:
            continue
        if _is_at(other, advertised) and not (own and _is_at(own, advertised)):
            yield _of_other_voter(setting, advertised, other.node, node)
            return
        # Behind a proxy or NAT, all brokers may bind the same loopback address.
        if _is_at(other, bound) and not is_loopback(bound.host) and advertised != bound:
            yield _of_other_voter("peer.listener", bound, other.node, node)
            return


def _own_entry(
    settings: BrokerSettings, node: int, voters: Sequence[VoterAddress], hosts: _Hosts
) -> Iterator[str]:
    bound, advertised = settings.peer_listener, settings.peer_advertised_listener
    setting = "peer.listener" if advertised == bound else "peer.advertised.listener"
    own = next((voter for voter in voters if voter.node == node), None)
    if own is None:
        return
    if advertised.port in (0, own.port) and hosts.may_be_same(own.host, advertised.host):
        return
    advice = "other brokers connect to the voter's address, so correct one of the two"
    if own.port in [each.port for each in (*settings.listeners, *settings.advertised_listeners)]:
        advice = f"{own.port} is a port for clients, and voters need the port of peer.listener"
    yield (
        f"{VOTERS} has this node ({node}) at {join(own.host, own.port)}, but its {setting} is "
        f"{advertised.address}: {advice}"
    )


def _of_other_voter(setting: str, endpoint: Endpoint, other: int, node: int) -> str:
    return (
        f"{setting} is {endpoint.address}, the address of voter {other} in {VOTERS}, but node.id "
        f"is {node}. If these settings were copied from another broker, change node.id or {setting}"
    )


def _unmatched_super_users(settings: BrokerSettings) -> Iterator[str]:
    for principal in cast("tuple[str, ...]", settings.values["super.users"]):
        kind, _, name = principal.partition(":")
        if kind != "User" or name in ("", "*") or name != name.strip() or _COMMA.search(name):
            yield (
                f"super.users: {principal!r} probably matches nobody. Write each user exactly as "
                "User:NAME, with semicolons between them. Groups and wildcards do not count here"
            )


def _guessable_secret(settings: BrokerSettings) -> Iterator[str]:
    if problem := weak_secret(settings.values):
        yield (
            f"{problem}. A new cluster needs a random one ({GENERATE_SECRET}). In a running "
            "cluster, rotate it with peer.alternate.secret"
        )


def _shared_entries(voters: Sequence[VoterAddress]) -> Iterator[str]:
    for one, other in combinations(voters, 2):
        if _is_at(one, Endpoint("", other.host, other.port)):
            yield (
                f"{VOTERS} has voters {one.node} and {other.node} at the same address, "
                f"{join(one.host, one.port)}: give each the address of its own peer.listener"
            )
            return


def _peers_on_loopback(
    settings: BrokerSettings, others: Sequence[str], hosts: _Hosts
) -> Iterator[str]:
    bound, advertised = settings.peer_listener, settings.peer_advertised_listener
    if not others:
        return
    if "peer.listener" not in settings.static:
        problem = f"peer.listener is not set, so it binds the loopback address {bound.address}"
        cure = "set it to this machine's address"
    elif is_loopback(advertised.host):
        setting = "peer.listener" if advertised == bound else "peer.advertised.listener"
        problem = f"{setting} is the loopback address {advertised.address}"
        cure = "set it to this machine's address"
    elif not is_loopback(bound.host) and (address := hosts.loopback(bound.host)):
        problem = f"peer.listener binds {bound.host}, which is the loopback address {address} here"
        cure = "correct /etc/hosts, or bind 0.0.0.0 and set peer.advertised.listener"
    else:
        return
    if hosts.any_remote(others, bound.host):
        yield f"{problem}. Brokers on other machines cannot connect to it: {cure}"


def _clients_on_loopback(
    settings: BrokerSettings, others: Sequence[str], hosts: _Hosts
) -> Iterator[str]:
    """Warn only if no listener is left for other machines: one on loopback is usual beside others,
    as for Docker's published ports."""
    bound, advertised = settings.listeners[0], settings.advertised_listeners[0]
    if "listeners" not in settings.static and not hosts.loopback(advertised.host):
        yield (
            f"listeners is not set, so it binds the loopback address {bound.address}, but clients "
            f"are sent to {advertised.address}: set listeners too"
        )
        return
    if not others:
        return
    problems = []
    for bound, advertised in zip(settings.listeners, settings.advertised_listeners, strict=True):
        if is_loopback(advertised.host):
            problems.append(f"{bound.name} advertises the loopback address {advertised.address}")
        elif not is_loopback(bound.host) and (address := hosts.loopback(bound.host)):
            problems.append(
                f"{bound.name} binds {bound.host}, which is the loopback address {address} here "
                "(see /etc/hosts)"
            )
        else:
            return
    if hosts.any_remote(others, settings.peer_advertised_listener.host):
        yield (
            f"{', and '.join(problems)}. Clients on other machines cannot connect to this broker: "
            "correct listeners or advertised.listeners"
        )


def _replication(
    settings: BrokerSettings, node: int, voters: Sequence[VoterAddress]
) -> Iterator[str]:
    chosen = settings.integer(FACTOR) if FACTOR in settings.static else 1
    factor = max(chosen, settings.integer("min.replication.factor"))
    is_sole_voter = [voter.node for voter in voters] == [node] and not settings.bootstrap
    if is_sole_voter and factor > settings.integer("broker.workers"):
        yield (
            f"this node is the only voter, but new topics need {factor} brokers. Unless others "
            f"will join it, list the same voters in {VOTERS} on all brokers before you format "
            "them: brokers that each list only themselves form separate clusters"
        )
