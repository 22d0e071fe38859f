"""The pages of clients, against simulated brokers."""

import pytest
from markupsafe import escape

from metadata.cluster.acls import AclOperation, AclResourceType
from partitions.clients.kafka import Client, ClientError, TopicPartition, records, topics
from tests.cli.servers.console.kit import allow, produce
from tests.cli.servers.console.subjects import MARKUP


async def test_clients_are_listed_as_text_although_a_broker_is_down(console):
    for name in ("t", "quiet"):
        await topics.create(console.client, name, 1, 3)
    cluster, network = console.cluster, console.cluster.network()
    network.client_id = f"{MARKUP}\u202e"
    cluster.run(produce(Client(network, cluster.bootstrap), "t", 1000))
    down = cluster.leader("t", 0).node % 3 + 1
    cluster.brokers[down].kill()
    for path in ("/clients", "/topics/t/clients", "/clients?q=evil+t&sort=-requests_per_s"):
        first = (await console.data(path))["clients"]["rows"][0]
        assert (first["client_id"], first["writes"][0]["topic"]) == (network.client_id, "t")
        page = (await console.get(path)).text
        assert f"{escape(MARKUP)}\\u202e" in page and "<img src=x" not in page
        assert f"Some clients are missing from broker {down} at" in page
    assert (await console.data("/topics/quiet/clients"))["clients"]["rows"] == []
    assert (await console.get("/topics/absent/clients")).status == 404


async def test_a_clients_last_error_is_named(console):
    await topics.create(console.client, "t", 1, 1)
    with pytest.raises(ClientError):
        await records.produce(console.client, TopicPartition("t", 0), b"no batch")
    assert "INVALID_RECORD" in (await console.get("/topics/t/clients")).text


async def test_apache_kafka_has_no_such_page(console, monkeypatch):
    monkeypatch.setattr("partitions.clients.tools.admin.health.is_quorate", lambda view: False)
    assert (await console.get("/clients")).status == 501


async def test_a_user_needs_the_cluster_and_sees_only_permitted_topics(secure):
    for name in ("shown", "secret"):
        await topics.create(secure.client, name, 1, 1)
        await produce(secure.client, name, 10)
    await allow(secure.client, "alice", AclOperation.DESCRIBE, AclResourceType.TOPIC, "shown")
    await secure.log_in("alice")
    for path in ("/clients", "/topics/shown/clients"):
        refused = await secure.get(path)
        assert refused.status == 403 and "DESCRIBE on the cluster" in refused.text
    cluster = AclResourceType.CLUSTER
    await allow(secure.client, "alice", AclOperation.DESCRIBE, cluster, "kafka-cluster")
    (row,) = [x for x in (await secure.data("/clients"))["clients"]["rows"] if x["writes"]]
    assert (row["user"], {x["topic"] for x in row["writes"]}) == ("admin", {"shown", "(hidden)"})
    page = (await secure.get("/clients")).text
    assert "(hidden)" in page and "secret" not in page
    assert (await secure.get("/topics/secret/clients")).status == 403
