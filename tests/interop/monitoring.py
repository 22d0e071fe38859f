"""A real Prometheus scrapes a cluster and a store, with the shipped rules and dashboards.

The rules keep their queries, but wait seconds instead of minutes before they fire.
"""

import json
import shutil
import tempfile
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from cli.monitoring.alerts import rule_file
from cli.monitoring.dashboards import DASHBOARDS, for_grafana
from jepsen.systems.kafka_jars import MissingTool
from jepsen.systems.store import StoreAsEtcd
from raftlog import free_ports
from tests.interop.etcd import servers
from tests.interop.results import ERRORS, PASSED, Result, failed
from tests.kits.live.cluster import Cluster, running
from tests.kits.live.command import command
from tests.kits.live.waiting import wait_for
from tests.kits.programs.kubernetes import process

PREFIX = "monitoring:"
PATIENCE_S = 90.0
IGNORED_ALERTS = {"QuorateDiskFillingUp"}
"""They depend on what other programs write to this machine's disk."""
_OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def install() -> None:
    if shutil.which("prometheus") is None:
        raise MissingTool("install Debian's prometheus")


class Members(servers.Quorate):
    """A store whose members all have free ports: nothing here insists on etcd's usual one."""

    def __init__(self, directory: Path) -> None:
        StoreAsEtcd.__init__(self, directory)


class Watched:
    """A cluster with TLS and authentication, a store of its own, and the Prometheus that scrapes
    both."""

    def __init__(self, cluster: Cluster, members: list[str], address: str) -> None:
        self.cluster, self._members, self._address = cluster, members, address

    def configuration(self, directory: Path) -> Path:
        rules = rule_file()
        for rule in (rule for group in rules["groups"] for rule in group["rules"]):
            rule["for"] = "3s"
            rule["expr"] = rule["expr"].replace("stalled_seconds) > 600", "stalled_seconds) > 0")
        (directory / "rules.yaml").write_text(json.dumps(rules))
        brokers = [str(broker.admin) for broker in self.cluster.brokers.values()]
        settings = {
            "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
            "rule_files": ["rules.yaml"],
            "scrape_configs": [
                {"job_name": job, "static_configs": [{"targets": targets}]}
                for job, targets in (("brokers", brokers), ("store", self._members))
            ],
        }
        (directory / "prometheus.yaml").write_text(json.dumps(settings))
        return directory / "prometheus.yaml"

    def quorate(self, line: str, stdin: bytes = b"") -> None:
        credentials = self.cluster.client_configs["admin"]
        bootstrap = self.cluster.bootstrap  # after `--`, the flag for it is the program's
        variables = {"QUORATE_CLIENT_CONFIG": credentials, "QUORATE_BOOTSTRAP": bootstrap}
        done = command(bootstrap, *line.split(), stdin=stdin, **variables)
        assert done.code == 0, f"{line}: {done.err}"

    def write(self) -> None:
        self.quorate("produce orders", b"an order\n" * 20)
        self.quorate("queue send jobs one two")
        put = json.dumps({"key": "aw==", "value": "dg=="}).encode()
        _OPENER.open(f"http://{self._members[0]}/v3/kv/put", put, PATIENCE_S).close()

    def api(self, path: str, **arguments: str) -> Any:
        url = f"http://{self._address}/api/v1/{path}?{urllib.parse.urlencode(arguments)}"
        with _OPENER.open(url, timeout=PATIENCE_S) as response:
            return json.load(response)["data"]

    def values(self, query: str) -> list[str]:
        found = [each["value"][1] for each in self.api("query", query=query)["result"]]
        return [value for value in found if value != "NaN"]

    def scrapes_all(self) -> bool:
        try:
            return self.values("up") == ["1"] * (len(self.cluster.brokers) + len(self._members))
        except OSError:
            return False

    def alerts(self, state: str = "firing") -> set[str]:
        """Those in this state; in any, if it is empty."""
        found = self.api("alerts")["alerts"]
        names = {each["labels"]["alertname"] for each in found if state in each["state"]}
        return names - IGNORED_ALERTS

    def expect(self, *names: str) -> None:
        wait_for(lambda: self.alerts() >= set(names), PATIENCE_S, f"the alerts {names}")

    def expect_none(self) -> None:
        try:
            wait_for(lambda: not self.alerts(""), PATIENCE_S, "the end of all alerts")
        except AssertionError:
            raise AssertionError(f"alerts of a healthy cluster: {self.alerts('')}") from None

    def empty_panels(self, name: str) -> list[str]:
        job = "store" if name == "store" else "brokers"
        chosen = {"$job": job, "$topic": ".+", "$group": ".+", "$__rate_interval": "5m"}
        empty = []
        for panel in for_grafana(name)["panels"]:
            for target in panel.get("targets", ()):
                query = target["expr"]
                for variable, value in chosen.items():
                    query = query.replace(variable, value)
                if not self.values(query):
                    empty.append(f"{panel['title']}: {query}")
        return empty


def _healthy(watched: Watched) -> None:
    watched.quorate("topic create orders --partitions 3")
    watched.quorate("queue create jobs")
    watched.quorate("group reset-offsets billing --topic orders --to-earliest --execute")
    watched.write()
    watched.quorate("consume orders --group billing --until-end")
    watched.quorate("queue work jobs --until-end -- true")
    handled = 'grpc_server_handling_seconds_count{grpc_method="Put"}'
    wait_for(lambda: watched.values(handled), PATIENCE_S, "a scrape")
    watched.write()  # a rate needs samples before and after
    watched.expect_none()
    rules = [rule for group in watched.api("rules")["groups"] for rule in group["rules"]]
    assert {rule["health"] for rule in rules} == {"ok"}, rules


def _panels(name: str, watched: Watched) -> None:
    try:
        wait_for(lambda: not watched.empty_panels(name), PATIENCE_S, "data")
    except AssertionError:
        raise AssertionError("\n".join(["no data in", *watched.empty_panels(name)])) from None


def _refused(watched: Watched) -> None:
    credentials, address = watched.cluster.client_configs["admin"], watched.cluster.brokers[1].kafka

    def refuse(setting: str, counter: str) -> None:
        """The counter may be above 0 already: a right client, too, can end during a handshake."""
        (before,) = watched.values(f"sum({counter})")
        given = ("--client-config", credentials, "-X", setting, "--timeout", "2")
        assert command(str(address), "topic", "list", *given).code, f"{setting} was accepted"
        query = f"sum({counter}) > {before}"
        wait_for(partial(watched.values, query), PATIENCE_S, query)

    refuse("sasl.password=wrong", "quorate_logins_failed_total")
    refuse("security.protocol=SASL_PLAINTEXT", 'quorate_connections_refused_total{reason="tls"}')


def _lagging(watched: Watched) -> None:
    watched.quorate("queue work jobs --until-end -- true")  # Waiting jobs would fire it too.
    watched.quorate("produce orders", b"an order\n" * 3000)
    stalled = 'quorate_group_stalled_seconds{group="billing"}'
    wait_for(lambda: watched.values(stalled), 2 * PATIENCE_S, "a stall")
    watched.expect("QuorateGroupStuck")
    watched.quorate("group reset-offsets billing --topic orders --to-latest --execute")
    watched.expect_none()


def _full_disk(watched: Watched) -> None:
    """For a broker, its disk is full when less is free than it has to keep."""
    watched.quorate(f"config set --broker 3 log.dirs.free.bytes.min={2**60}")
    watched.expect("QuorateDiskFull")
    watched.quorate("config unset --broker 3 log.dirs.free.bytes.min")
    watched.expect_none()


def _killed(watched: Watched) -> None:
    watched.cluster.kill(2)
    watched.expect("QuorateBrokerDown", "QuorateNotScraped", "QuoratePartitionsUnderReplicated")
    watched.cluster.start(2)
    watched.expect_none()


STEPS: dict[str, Callable[[Watched], None]] = {
    "a healthy cluster fires no alert": _healthy,
    **{f"every panel of {name} has data": partial(_panels, name) for name in DASHBOARDS},
    "a lagging group fires, until it is at the end": _lagging,
    "a full disk fires, until there is space": _full_disk,
    "a killed broker fires, until it is back": _killed,
    "failed authentications and handshakes are counted": _refused,
}


def run() -> Iterator[tuple[str, list[Result]]]:
    """Each step, and what became of it."""
    with tempfile.TemporaryDirectory(prefix="quorate-interop-") as name, ExitStack() as stack:
        directory, address = Path(name), f"127.0.0.1:{free_ports.pick(1)[0]}"
        cluster = stack.enter_context(running(directory / "quorate", secure=True))
        store = stack.enter_context(servers.running(Members))
        members = list(store.endpoints)
        watched = Watched(cluster, members, address)
        flags = [f"--config.file={watched.configuration(directory)}"]
        flags += [f"--storage.tsdb.path={directory / 'tsdb'}", f"--web.listen-address={address}"]
        stack.enter_context(process(["prometheus", *flags], directory / "prometheus.txt"))
        wait_for(watched.scrapes_all, PATIENCE_S, "Prometheus to scrape all")
        for title, step in STEPS.items():
            try:
                step(watched)
            except ERRORS:
                yield f"{PREFIX} {title}", [failed()]
            else:
                yield f"{PREFIX} {title}", [Result(PASSED, "")]
