"""A missing permission, a timeout and a missing thing are three different failures of every
command."""

import json
import shlex

import pytest

from cli.exits import ExitCode, exit_code
from docs.generators.commands import reference
from partitions.clients.tools import errors
from partitions.clients.tools.librdkafka import clients
from partitions.clients.tools.target import Target
from partitions.protocol import wire
from partitions.testing import SimCluster
from partitions.testing.logs import quiet_logs
from partitions.testing.network import SimConnection
from tests.cli.acl_settings import ACLS
from tests.cli.commands import OF_CLUSTERS
from tests.kits.broker.storage import batch
from tests.kits.cli.runner import send_commands_to

ALL_PERMISSIONS = {**ACLS, "super.users": "User:ANONYMOUS"}

NAMED = {
    "topic add-partitions": "t --total 9",
    "topic alter": "t -c retention.ms=1d",
    "topic compact": "t",
    "topic delete": "t",
    "topic describe": "t",
    "topic reassign": "t --brokers 1",
    "topic resume": "t --dry-run",
    "sql": "'from t'",
    "topic trim": "t --everything",
    "delay cancel": "t --offset 0",
    "delay create": "t",
    "delay describe": "t",
    "delay drop": "t --all",
    "delay list": "t",
    "delay retry": "t --all",
    "queue alter": "t --backoff 1s",
    "queue dead-letters": "t",
    "queue delete": "t",
    "queue list": "t",
    "queue send": "t message",
    "group delete": "g",
    "group delete-offsets": "g --topic t",
    "group describe": "g",
    "group reset-offsets": "g --topic t --to-earliest",
    "txn abort": "--id x --yes",
    "txn describe": "x",
    "config describe": "--topic t retention.ms",
    "config list": "--topic t",
    "config set": "--topic t retention.ms=1d",
    "config unset": "--topic t retention.ms",
    "schema check-topic": "t",
    "acl delete": "alice",
    "user delete": "alice",
    "user passwd": "alice --generate",
    "log dirs": "--topic t",
    "client list": "--topic t",
    "cluster voters add": "9",
    "cluster voters remove": "9",
    "cluster operations cancel": "9",
    "broker decommission": "9",
    "broker re-replicate": "9",
    "broker remove": "9",
    "broker replace": "9 --with 1",
}
"""Commands that name a thing, with one that does not exist."""
GUARDED = {
    "topic create": "t",
    "topic restore": "--list",
    "queue create": "q",
    "quota delete": "--user alice producer_byte_rate",
    "quota list": "",
    "quota set": "--user alice producer_byte_rate=1MB/s",
    "acl create": "alice --produce t",
    "acl list": "",
    "user create": "alice --generate",
    "user list": "",
    "security check": "",
    "cluster balance": "--sample 0",
    "cluster quorum": "",
    "cluster operations list": "",
    "cluster take-over": "",
    "cluster upgrade": "",
    "broker can-stop": "1",
    "broker drain": "1",
    "broker loggers": "",
}
"""Other commands that need a permission."""
OPEN = ("topic list", "group list", "txn list", "broker list")
"""Commands that show only what the user may describe."""
ELSEWHERE = {
    "librdkafka cannot be simulated; see the last tests": ("produce", "consume", "bench"),
    "it runs on trio, and has the errors of `partitions.clients.copy`": (
        *("backup create", "backup restore", "mirror run", "mirror status", "mirror promote"),
    ),
    "a missing permission is a part of the result": (
        "cluster health",
        "cluster status",
        "debug bundle",
    ),
    "it has no --output, and fails as `queue send`": ("queue work",),
    "it needs a file; see test_apply.py": ("apply", "container apply"),
    "it serves others, with their permissions": ("console", "registry serve"),
}


@pytest.fixture(scope="module")
def clusters():
    """One in which commands may do nothing, and one in which they may do everything."""
    with quiet_logs():
        found = {
            "closed": SimCluster(1, settings=ACLS),
            "open": SimCluster(1, settings=ALL_PERMISSIONS),
        }
        for cluster in found.values():
            cluster.start()
            cluster.run(cluster.all_alive())
    return found


@pytest.fixture
def fails(quorate, clusters, quiet, monkeypatch):
    """Runs a command that fails; returns its exit code, and the kinds in its JSON."""

    def run(cluster: str, name: str, *more: str) -> tuple[int, set[str]]:
        send_commands_to(clusters[cluster], monkeypatch)
        words = shlex.split(f"{name} {(NAMED | GUARDED).get(name, '')}")
        result = quorate(*words, *more, "--output", "json")
        run.text = result.err
        told = [json.loads(line) for line in result.err.splitlines() if line.startswith("{")]
        assert all(f"quorate: {each['error']}\n" in result.err for each in told)
        if name == "log dirs" and not told:  # each broker's row says why
            told = json.loads(result.out)
        return result.code, {each["error_kind"] for each in told}

    return run


def test_every_command_has_a_row():
    known = {*NAMED, *GUARDED, *OPEN, *(name for some in ELSEWHERE.values() for name in some)}
    assert {each.name for each in OF_CLUSTERS} == known


def ways(names):
    """Each command, and its dry run."""
    previews = [x.name for x in OF_CLUSTERS if x.name in names and x.has("--dry-run")]
    return [*names, *(f"{name} --dry-run" for name in previews)]


def split(way: str) -> list[str]:
    return [way.removesuffix(" --dry-run"), *["--dry-run"] * way.endswith(" --dry-run")]


@pytest.mark.parametrize("way", ways([*NAMED, *GUARDED]))
def test_a_missing_permission(way, fails):
    assert fails("closed", *split(way)) == (ExitCode.FAILED, {"denied"}), fails.text
    assert "no such" not in fails.text and "there is no" not in fails.text


@pytest.mark.parametrize("way", ways(NAMED))
def test_a_missing_thing(way, fails):
    assert fails("open", *split(way)) == (ExitCode.FAILED, {"not_found"}), fails.text


@pytest.mark.parametrize("name", [*NAMED, *GUARDED, *OPEN])
def test_a_timeout(name, fails, monkeypatch):
    """Brokers greet, and are silent when they are asked anything else."""
    usual = SimConnection.request

    def request(self, request, version, timeout_s, alone=False):
        is_greeting = isinstance(request, wire.metadata.MetadataRequest) and request.topics == []
        if is_greeting or isinstance(request, wire.api_versions.ApiVersionsRequest):
            return usual(self, request, version, timeout_s)
        raise TimeoutError

    monkeypatch.setattr(SimConnection, "request", request)
    code, kinds = fails("open", name, "--timeout", "1")
    assert kinds == {"timed_out"}, fails.text
    assert code == (ExitCode.FAILED if name == "group list" else ExitCode.TIMED_OUT)


@pytest.mark.parametrize(
    ("cluster", "kind"), [("closed", errors.Denied), ("open", errors.NotFound)]
)
def test_a_topic_that_librdkafka_does_not_list(cluster, kind, clusters, quiet, monkeypatch):
    from confluent_kafka.admin import ClusterMetadata

    send_commands_to(clusters[cluster], monkeypatch)
    with pytest.raises(kind):
        clients.require_topics(ClusterMetadata(), ["t"], Target(clusters[cluster].bootstrap, 5))


@pytest.mark.parametrize(
    "simulated", [{**ACLS, "allow.everyone.if.no.acl.found": "true"}], indirect=True
)
def test_hidden_topics_are_neither_missing_nor_moved(quorate, simulated):
    client = simulated.client()
    for name in ("hidden", "seen"):
        simulated.run(client.create_topic(name, 1, 3))
        simulated.run(client.produce(name, 0, batch(-1, -1)))
    assert quorate("acl", "create", "alice", "--produce", "hidden").code == ExitCode.OK
    assert "hidden" not in quorate("topic", "list").out
    for words in ("topic describe hidden", "broker decommission 3", "broker drain 3 --dry-run"):
        result = quorate(*words.split(), "-o", "json")
        assert json.loads(result.err.splitlines()[-1])["error_kind"] == "denied", result
    assert (
        quorate(*["acl", "create", "alice", "--operation", "all", "--cluster"]).code == ExitCode.OK
    )
    described = quorate("topic", "describe", "seen", "-o", "json")
    (row,) = json.loads(described.out)
    assert (described.code, row["bytes"], row["unknown"]) == (0, None, {"bytes": "denied"})
    rows = json.loads(quorate("broker", "list", "-o", "json").out)
    assert [(row["role"], row["unknown"]) for row in rows] == [(None, {"role": "denied"})] * 3


def test_the_manual_has_every_kind_with_its_exit_code():
    page = reference()
    for kind in errors.Failed.__subclasses__():
        failure = kind.__new__(kind)
        assert f"| `{kind.kind}` | {exit_code(failure):d}" in page
