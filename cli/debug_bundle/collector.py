"""Collects all parts of the bundle, the most useful first."""

from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from cli.debug_bundle import groups, local, locations
from cli.debug_bundle.brokers import ask_all
from cli.debug_bundle.contents import BundleContents
from cli.debug_bundle.locations import LocalBroker
from cli.debug_bundle.metrics import scrape
from cli.terminal.output import note
from partitions.clients.kafka import Client, ClientError
from partitions.clients.tools.admin import cluster_description, connecting
from partitions.clients.tools.admin.broker_views import ASK_S, BrokerView, ask_brokers
from partitions.clients.tools.admin.health import summarize
from partitions.clients.tools.target import Target, step_s
from raftlog.addresses import Address

Found = dict[Address, BrokerView | ClientError]

BROKERS_MAX = 128
"""A debug bundle queries at most this many brokers in addition to the addresses that the user gave,
because a Metadata response could list any number."""
ALL_BROKERS_TIMES = 6
"""The time limit for querying all brokers of the cluster is `--timeout` multiplied by this
number."""


@dataclass(frozen=True, slots=True)
class BundleRequest:
    """The options of `quorate debug bundle` that select what to collect."""

    target: Target
    admin: tuple[Address, ...] = ()
    directories: tuple[Path, ...] = ()
    configs: tuple[Path, ...] = ()
    logs: tuple[Path, ...] = ()

    def row(self) -> dict[str, Any]:
        """Return the options as they appear in the bundle's manifest."""
        return {
            "bootstrap": [str(each) for each in self.target.bootstrap],
            "timeout_s": self.target.timeout_s,
            "admin": [str(each) for each in self.admin],
            "data_dirs": [str(each) for each in self.directories],
            "configs": [str(each) for each in self.configs],
            "log_files": [str(each) for each in self.logs],
        }


def collect(contents: BundleContents, request: BundleRequest) -> Found:
    """Collect all diagnostics of a debug bundle into `contents`.

    Return, by broker address, the cluster metadata that the broker reported, or the error from
    querying it.
    """
    here = locations.find(request.directories, request.configs, request.target.bootstrap)
    note(f"quorate: querying {request.target.servers}, and every broker that they know")
    with connecting.connected(request.target) as client:
        found = connecting.complete(_brokers(client, contents, here))
    _admin_ports(contents, request, here)
    for broker in here:
        note(f"quorate: reading {broker.data or broker.config}")
        local.describe(contents, broker)
    # Logs come last: a full bundle only lacks logs.
    for broker in here:
        if broker.log is not None:
            local.add_log(contents, f"local/{broker.name}", broker.log)
    for log in request.logs:
        local.add_log(contents, "local/logs", log)
    return found


async def _brokers(client: Client, contents: BundleContents, here: list[LocalBroker]) -> Found:
    known = [*client.routes.bootstrap, *(each.kafka for each in here if each.kafka is not None)]
    all_s = ALL_BROKERS_TIMES * client.timeout_s
    until_s = client.network.now_s() + all_s
    found, unasked = asked_only(await ask_brokers(client, known, BROKERS_MAX, until_s))
    _miss_silent(contents, found)
    reachable = tuple(each for each, answer in found.items() if isinstance(answer, BrokerView))
    if not reachable:
        return found
    contents.add_json("cluster/status.json", summarize(found))
    fenced, more = await _fenced(client, contents, reachable, found, until_s)
    found, unasked = found | fenced, unasked | more
    if unasked:
        why = f"at most {BROKERS_MAX} are queried, for {all_s:g} s at most"
        contents.miss(
            f"{len(unasked)} more brokers", f"known from other brokers, but not queried: {why}"
        )
    for answers in await ask_all(client, found, until_s):
        for name, document in answers.documents.items():
            contents.add_json(f"brokers/{answers.name}/{name}", document)
        for name, why in answers.missing.items():
            contents.miss(f"brokers/{answers.name}/{name}", why)
    if unasked or client.network.now_s() >= until_s:
        why = "too many brokers are named" if unasked else "the time for all brokers is over"
        contents.miss(groups.NAME, f"not queried: {why}")
        return found
    timeout_s = step_s(ASK_S, client.timeout_s)
    with closing(Client(client.network, reachable, timeout_s=timeout_s)) as asking:
        contents.add_json(groups.NAME, await groups.collect(asking, contents.miss))
    return found


def asked_only(found: Found) -> tuple[Found, set[Address]]:
    """Remove the brokers that were never queried from the broker lists that the queried ones
    reported.

    Return the reduced copy of `found`, and the addresses of the removed brokers.
    """
    views = [view for view in found.values() if isinstance(view, BrokerView)]
    named = {address for view in views for address in view.brokers.values()}
    cut = {
        address: replace(v, brokers={n: a for n, a in v.brokers.items() if a in found})
        if isinstance(v, BrokerView)
        else v
        for address, v in found.items()
    }
    return cut, named - found.keys()


async def _fenced(
    client: Client,
    contents: BundleContents,
    reachable: Iterable[Address],
    found: Found,
    until_s: float,
) -> tuple[Found, set[Address]]:
    """Query the brokers that are registered but absent from Metadata responses. Such brokers are
    fenced, but may still respond.

    Return the cluster metadata that each reported, and the addresses that were skipped because of
    the limits on time and on the number of brokers.
    """
    for address in reachable:
        limit_s = min(step_s(ASK_S, client.timeout_s), until_s - client.network.now_s())
        if limit_s <= 0:
            break
        listed = await connecting.ask(client, address, limit_s, cluster_description.brokers)
        if not isinstance(listed, ClientError):
            wanted = [each for each in dict.fromkeys(listed.values()) if each not in found]
            first = wanted[: max(0, BROKERS_MAX - len(found))]
            more, _ = asked_only(await ask_brokers(client, first, 0, until_s))
            _miss_silent(contents, more)
            return more, set(wanted) - more.keys()
    return {}, set()


def _miss_silent(contents: BundleContents, found: Found) -> None:
    for address, answer in found.items():
        if isinstance(answer, ClientError):
            contents.miss(f"broker at {address}", f"unreachable, {connecting.told(answer)}")


def _admin_ports(contents: BundleContents, request: BundleRequest, here: list[LocalBroker]) -> None:
    """Scrape the given admin ports, and those in settings files."""
    named = [*request.admin, *(broker.admin for broker in here if broker.admin is not None)]
    tls = connecting.security(request.target).tls
    for page in scrape(dict.fromkeys(named), request.target.timeout_s, tls):
        name = f"admin/{page.address}/{page.path}.txt"
        if page.why is None:
            contents.add(name, page.text)
        else:
            contents.miss(name, page.why)
