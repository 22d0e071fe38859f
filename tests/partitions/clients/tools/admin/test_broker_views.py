"""Health reaches the commands by its own request."""

import pytest

from partitions.clients.tools.admin import broker_views
from partitions.protocol.health_causes import HealthCause, HealthWarning
from raftlog.boundary import watching
from tests.partitions.sim.tiered_cluster import started

pytestmark = pytest.mark.sim


def test_faults_and_warnings_arrive(monkeypatch):
    warning = HealthWarning(HealthCause.RACK, "a\nb")
    cluster, client = started()
    for each in cluster.running():
        configs = each.broker.services.for_admin.configs
        monkeypatch.setattr(configs, "warning_steps", lambda: [[warning]])
        monkeypatch.setattr(configs, "tiering_problem", lambda: "no bucket")
        with watching(expected="duty test"):
            each.broker.engine.boundary.contain("duty test", KeyError())
    view = cluster.run(broker_views.view_of(client, client.routes.bootstrap[0]))
    assert view.warnings == ("a\nb",)
    assert view.tiering_problem == "no bucket"
    (fault,) = view.faults
    assert "KeyError was contained in duty test" in fault
