"""Two mirrors share the journal that says which users of the target are theirs."""

from partitions.clients.copy.cluster.journal import MirrorJournal
from partitions.clients.copy.cluster.state import StateWriter
from partitions.clients.copy.model import ClusterDescription, CopiedUser
from partitions.clients.kafka import users
from partitions.testing import SimCluster
from partitions.testing.command import SimCommand


def description_with(*keys):
    copied = [CopiedUser("app", 1, 4096, key * 32, key * 32, key * 32) for key in keys]
    return ClusterDescription(cluster_id="source", taken_ms=0, topics=[], users=copied)


def test_a_revoked_user_goes_although_another_mirror_has_just_changed_its_password():
    cluster = SimCluster(1, 1)
    cluster.start()
    cluster.run(cluster.all_alive())
    client, differences = SimCommand(cluster).client(cluster), []

    def mirror():
        journal = MirrorJournal(client)
        cluster.run(journal.create(1))
        return StateWriter(client, journal, acting=(), differs=differences.append)

    behind = mirror()
    cluster.run(behind.security(description_with(b"1")))
    ahead = mirror()
    cluster.run(behind.security(description_with(b"2")))
    assert cluster.run(users.export_credentials(client))
    for _ in range(2):
        cluster.run(ahead.security(description_with()))
    assert not cluster.run(users.export_credentials(client))
    assert not differences
