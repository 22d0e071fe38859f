"""Health warns if brokers disagree on where the groups of users come from."""

import pytest

from partitions.broker.ops.group_sources import ANSWER_US, LOOK_US, of_sources
from partitions.protocol.health_causes import HealthCause
from partitions.testing import SimCluster
from tests.partitions.broker.security import group_mutants

OAUTH = {
    "sasl.enabled.mechanisms": "OAUTHBEARER",
    "sasl.oauthbearer.jwks.endpoint.url": "file:///keys.json",
    "sasl.oauthbearer.expected.issuer": "tests",
    "sasl.oauthbearer.expected.audience": "kafka",
}


def cluster_with(*claims):
    cluster = SimCluster(1, len(claims), whole_trace=False)
    for broker, claim in zip(cluster.brokers.values(), claims, strict=True):
        broker.settings = {
            **broker.settings,
            **OAUTH,
            "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,IN:SASL_PLAINTEXT",
            "listeners": "PLAINTEXT://127.0.0.1:9092,IN://127.0.0.1:9999",
            **({"sasl.oauthbearer.groups.claim.name": claim} if claim else {}),
        }
    cluster.start()
    cluster.run(cluster.all_alive())
    return cluster


def warned(cluster):
    cluster.reactor.run_until(cluster.reactor.now_us() + LOOK_US + ANSWER_US)
    found = [each for broker in cluster.running() for each in broker.broker.warnings()]
    return {x.text.partition(": ")[2] for x in found if x.cause is HealthCause.GROUP_SOURCES}


def test_brokers_that_disagree_are_named():
    cluster = cluster_with("groups", "roles", None)
    said = "the claim groups on broker 1; the claim roles on broker 2"
    assert warned(cluster) == {f"{said}; no groups on broker 3"}
    cluster.brokers[3].kill()
    assert warned(cluster) == {said}


def test_listeners_may_differ_from_each_other():
    both = {"IN": {"PLAIN": "the LDAP attribute memberof"}, "OUT": {"PLAIN": ""}}
    assert list(of_sources({1: both, 2: both, 3: {"OUT": {"PLAIN": ""}}})) == []


@pytest.mark.parametrize("name", group_mutants.OF_HEALTH)
def test_a_mutant_is_caught(name, monkeypatch):
    test = globals()[group_mutants.install(name, monkeypatch)]
    with pytest.raises(AssertionError):
        test()
