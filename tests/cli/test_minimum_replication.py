"""`min.replication.factor` on the paths by which topics are created or shrunk."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from metadata.cluster.settings import broker_definition
from partitions.clients.copy.cluster import describing, settings
from partitions.clients.copy.cluster.target import ClusterTarget
from partitions.clients.kafka import ANY, ClientError, topics
from partitions.clients.registry import topic as registry_topic
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.cli.acls.kit import SimSite

BELOW = "is below the cluster's min.replication.factor=3"


@pytest.fixture
def site(quorate, quiet, monkeypatch):
    """`old` has one replica from before the minimum, and the default is one too."""
    made = SimSite(quorate, monkeypatch, 3, {"default.replication.factor": "1"})
    made.admin("topic create old", "config set --cluster min.replication.factor=3")
    made.sleep(0.3)
    return made


def factors(site):
    site.sleep(1)
    listed = site.run(site.client.metadata()).topics
    return {each.name: len(each.partitions[0].replica_nodes) for each in listed}


def test_factors_that_nobody_has_named_are_raised(site, tmp_path):
    file = Path(tmp_path, "topics.toml")
    file.write_text('[topics.new]\n[rooms.first]\ntarget = "new"\n[rooms.second]\ntarget = "old"\n')
    site.admin("topic create plain", "queue create jobs", f"apply {file}")
    site.allow("WRITE topic:old", "CREATE topic:delay.old", "READ topic:delay.old")
    assert site.user("delay create old").code == 0, "it needs no permission on the cluster"
    site.run(registry_topic.prepare(site.client, "_schemas", None))
    asked = [wire.metadata.MetadataRequestTopic(name="automatic")]
    request = wire.metadata.MetadataRequest(topics=asked, allow_auto_topic_creation=True)
    site.run(site.client.send(ANY, request))
    found = {name: count for name, count in factors(site).items() if not name.startswith("__")}
    raised = [
        "plain",
        "jobs",
        "dlq.jobs",
        "new",
        "first",
        "second",
        "delay.old",
        "_schemas",
        "automatic",
    ]
    assert found == {"old": 1, **dict.fromkeys(raised, 3)}


def test_named_factors_are_refused(site, tmp_path):
    file = Path(tmp_path, "topics.toml")
    file.write_text("[topics.first]\n[topics.second]\nreplication_factor = 2\n")
    site.admin("topic create t")
    for line in (
        "topic create u --replication-factor 2",
        f"apply {file}",
        "topic reassign t --replication-factor 2 --dry-run",
        "topic reassign t --brokers 1",
    ):
        result = site.command(line)
        assert result.code and BELOW in result.err, (line, result)
    with pytest.raises(ClientError, match=BELOW) as caught:
        site.run(topics.reassign(site.client, {topics.TopicPartition("t", 0): [1, 2]}))
    assert caught.value.code is ErrorCode.INVALID_REPLICATION_FACTOR
    assert factors(site) == {"old": 1, "t": 3}


def test_health_counts_older_topics_until_they_have_grown(site):
    site.admin("topic add-partitions old --total 2", "topic reassign old --brokers 2")
    site.sleep(5)
    result = site.command("cluster health -o json")
    assert result.code == 0
    assert "1 topic has fewer replicas than min.replication.factor=3: old" in result.out
    site.admin("topic reassign old --replication-factor 3")
    site.sleep(5)
    assert "min.replication.factor" not in site.command("cluster health -o json").out


def test_a_copy_gets_the_targets_minimum_unless_a_factor_is_named(site):
    source = site.run(describing.describe_cluster(site.client, "old".__eq__, with_users=False))
    (topic,) = source.topics
    for name, factor in ("raised", None), ("refused", 1):
        target = ClusterTarget(site.client, replication_factor=factor)
        defaults, brokers = site.run(target.defaults())
        assert "retention.ms" in defaults
        causes = site.run(target.create(source, [replace(topic, name=name)], defaults, brokers))
        assert (BELOW in str(causes)) == (name == "refused")
    assert factors(site) == {"old": 1, "raised": 3}
    left_out = []
    assert settings.accepted(source.settings, broker_definition, (), left_out.append) == {}
    assert left_out[0].startswith("min.replication.factor=3 is left out")


def test_a_minimum_above_the_number_of_brokers_gets_a_warning(site):
    results = [site.command(f"config set --cluster min.replication.factor={n}") for n in (3, 4)]
    assert [(each.code, "exceeds" in each.err) for each in results] == [(0, False), (0, True)]
