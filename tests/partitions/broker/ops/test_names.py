"""What the admin port tells a client that it does not know."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from cli.workers import endpoints as machine
from metadata.cluster.settings import load_settings
from metadata.cluster.settings.name_access import NameAccess
from partitions.broker.assembly.operations import sources_of
from partitions.broker.ops import http
from partitions.broker.ops.collector import TABLE
from partitions.broker.ops.endpoints import answer, stop_answer
from partitions.broker.ops.exported_metrics import SECTIONS
from partitions.broker.ops.names import NAME_LABELS, Pseudonyms
from partitions.broker.ops.requests import RequestCounters
from partitions.broker.ops.sources import ConnectionStatistics
from partitions.broker.replicas.redundancy import RiskCause, StopRisk
from partitions.clients.tools.admin_port import AdminPortResponse
from partitions.clients.tools.security.acls import STANDARD
from partitions.testing import SimCluster
from raftlog.metrics.exposition import MetricRows, pieces
from raftlog.metrics.parsing import families

PSEUDONYMS = Pseudonyms(b"key")
OTHER_LABELS = {
    *("ackType", "api", "broker", "cause", "cluster_id", "error", "generation", "kind", "listener"),
    *("node_id", "of", "partition", "peer", "place", "protocol", "python", "quota", "reason"),
    *("replica", "request", "state", "type", "version", "window"),
}
"""No user chooses their values."""


def test_every_label_is_known_to_be_a_name_or_not():
    labels = {label for each in SECTIONS for metric in each.metrics for label in metric.labels}
    assert labels - NAME_LABELS <= OTHER_LABELS


def test_no_metric_with_a_name_shows_it():
    for name, (metric, *_) in TABLE.names.items():
        if NAME_LABELS.intersection(metric.labels):
            texts = tuple("merger" if x in {*NAME_LABELS, "reason"} else "0" for x in metric.labels)
            rows = PSEUDONYMS.of_metrics(TABLE, [MetricRows(name, lambda t=texts: [(t, 7)])])
            page = b"".join(pieces(TABLE, rows, openmetrics=False))
            assert b"merger" not in page and b"hidden:" in page


def test_every_path_keeps_its_figures_and_loses_the_names():
    cluster = SimCluster(1)
    cluster.start()
    cluster.run(cluster.client().create_topic("merger", 3, 3))
    nobody = ConnectionStatistics(*len(ConnectionStatistics._fields) * [0])
    own = sources_of(cluster.brokers[1].broker, RequestCounters(), lambda: nobody)
    facts = own.facts()._replace(offline=("merger-2",))
    own, risks = replace(own, facts=lambda: facts), [StopRisk("merger", 2, RiskCause.NO_LEADER)]

    def bodies(pseudonyms):
        asked = [http.HttpRequest(path, "") for path in ("/metrics", "/readyz")]
        found = [answer(own, request, pseudonyms) for request in asked]
        for accept in ("", http.JSON):
            found.append(stop_answer(1, http.HttpRequest("/can-stop", accept), risks, pseudonyms))
        return [b"".join(each.body) for each in found]

    def sizes(page):
        (family,) = families(page, {"quorate_partition_size_bytes"})
        return [(each.labels["partition"], each.value) for each in family.samples()]

    named, hidden, pseudonym = bodies(None), bodies(PSEUDONYMS), PSEUDONYMS.of("merger").encode()
    assert all(b"merger" in each for each in named)
    assert all(b"merger" not in each and pseudonym in each for each in hidden)
    assert sizes(hidden[0]) == sizes(named[0]) != []
    assert Pseudonyms(b"another").of("merger") != PSEUDONYMS.of("merger")


def test_names_are_restricted_where_acls_are_enforced_unless_that_is_waived():
    acls = {"authorizer.class.name": STANDARD}
    for flags in ({}, acls, acls | {"unsafe.open.admin": "true"}):
        access = NameAccess.of(load_settings(flags={"node.id": "1", "log.dirs": "/d", **flags}))
        assert access.allows(b"", is_local=False, has_certificate=False) == (flags != acls)


@pytest.mark.parametrize("hides_names", [False, True])
@pytest.mark.parametrize("path", ["/metrics", "/readyz", "/can-stop"])
async def test_a_machine_tells_its_workers_to_hide_names(monkeypatch, path, hides_names):
    asked = []

    async def respond(address, target, *_):
        asked.append(http.parse(f"GET {target} HTTP/1.0\r\n\r\n".encode()))
        return AdminPortResponse("HTTP/1.1 200 OK", b'{"reasons": []}', True)

    monkeypatch.setattr(machine, "_respond", respond)
    worker = SimpleNamespace(node=1, admin="its port", pid=1, starts=1, given_up="")
    request = http.HttpRequest(path, "", hides_names=hides_names)
    await machine.MachineEndpoints([worker]).answer(request)
    assert [(each.path, each.hides_names) for each in asked] == [(path, hides_names)]
