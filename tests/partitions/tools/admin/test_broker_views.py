"""Health reaches the commands by its own request, and in the way of earlier releases."""

from __future__ import annotations

import pytest

from partitions.health_causes import HealthCause, HealthWarning
from partitions.tools.admin import broker_views
from raftlog.boundary import watching
from tests.partitions.sim.test_imports import started

pytestmark = pytest.mark.sim


async def lacking(client, broker):
    return None


@pytest.mark.parametrize("is_typed", [True, False])
def test_faults_and_warnings_arrive(monkeypatch, is_typed):
    cluster, client = started()
    for each in cluster.running():
        configs = each.broker.services.for_admin.configs
        monkeypatch.setattr(configs, "_warnings", lambda: [HealthWarning(HealthCause.RACK, "a\nb")])
        monkeypatch.setattr(configs, "tiering_problem", lambda: "no bucket")
        with watching(expected="duty test"):
            each.broker.engine.boundary.contain("duty test", KeyError())
    if not is_typed:
        monkeypatch.setattr(broker_views, "_describe_health", lacking)
    view = cluster.run(broker_views.view_of(client, client.routes.bootstrap[0]))
    assert view.warnings == (("a\nb",) if is_typed else ("a", "b"))
    assert view.tiering_problem == "no bucket"
    (fault,) = view.faults
    assert "KeyError was contained in duty test" in fault
