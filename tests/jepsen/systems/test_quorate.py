import pytest

from jepsen.systems.quorate import Quorate


@pytest.mark.parametrize(("brokers", "replicas"), [(1, 1), (2, 2), (5, 3)])
def test_internal_topics_fit_the_cluster(tmp_path, brokers, replicas):
    system = Quorate(tmp_path, nodes=range(1, brokers + 1))
    settings = system.settings(1)
    system.stop()
    for topic in "offsets.topic", "transaction.state.log", "share.coordinator.state.topic":
        assert settings[f"{topic}.replication.factor"] == replicas
