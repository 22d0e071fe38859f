"""The operations that a broker serves to its peers."""

from collections import Counter

from metadata.rpc import Rpc
from partitions.testing import SimCluster


def test_no_handler_replaces_another(monkeypatch):
    served, serve = Counter(), Rpc.serve

    def counted(self, operation, *rest, **options):
        served[self, operation] += 1
        serve(self, operation, *rest, **options)

    monkeypatch.setattr(Rpc, "serve", counted)
    cluster = SimCluster(1)
    cluster.start()
    cluster.run(cluster.all_alive())
    assert served
    assert {operation for (_, operation), count in served.items() if count > 1} == set()
