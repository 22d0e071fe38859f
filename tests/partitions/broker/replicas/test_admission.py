"""The table of kinds and states, as the controller, the replicas and the copier read it."""

import pytest

from metadata.cluster.decisions.kinds import check_kind
from metadata.cluster.errors import MetadataError
from metadata.cluster.settings import (
    BrokerLayers,
    every_broker_config,
    every_topic_config,
    topic_config,
)
from metadata.cluster.settings.kinds import FILLING, KINDS, STATES, CopyPolicy, PartitionWriter
from partitions.broker.replicas.admission import check_writer
from partitions.protocol.errors import ErrorCode, KafkaError

DELAY_TOPIC, FILLED = {"delay.target.topic": "other"}, {"import.source": "anything"}
RESTORED = {"remote.log.restore.from": "c/" + "0" * 32}
ADMITTED = [
    ("t", {}, "PRODUCER DELIVERY MARKER"),
    ("t", {"import.source": ""}, "PRODUCER DELIVERY MARKER"),
    ("t", FILLED, "COPIER MARKER"),
    ("t", RESTORED, "PRODUCER DELIVERY MARKER"),
    ("t", DELAY_TOPIC, "PRODUCER DELIVERY MARKER"),
    ("t", DELAY_TOPIC | FILLED, "COPIER MARKER"),
    ("__consumer_offsets", {}, "COORDINATOR MARKER"),
]


@pytest.mark.parametrize("name, own, admitted", ADMITTED)
def test_who_may_append(name, own, admitted):
    config = topic_config(own, BrokerLayers(), name)
    for writer in PartitionWriter:
        if writer.name in admitted.split():
            check_writer(name, config.kind, config.state, writer)
        else:
            with pytest.raises(KafkaError, match=f"{name} is "):
                check_writer(name, config.kind, config.state, writer)


def test_the_rows_are_complete():
    assert {topic_config(own, BrokerLayers(), name).kind for name, own, _ in ADMITTED} == {*KINDS}
    assert {row.error for row in KINDS + STATES} <= ErrorCode.__members__.keys()
    for kind in KINDS:
        assert kind.copy is not CopyPolicy.LEFT_OUT or not kind.setting
        if kind.copy is CopyPolicy.SAME_KIND:
            assert FILLING in kind.begins_as
            assert PartitionWriter.COPIER in kind.writers


@pytest.mark.parametrize(
    "name, own",
    [("t", DELAY_TOPIC | RESTORED), ("t", FILLED | RESTORED)]
    + [("__consumer_offsets", own) for own in (DELAY_TOPIC, FILLED, RESTORED)],
)
def test_what_cannot_be_combined(name, own):
    with pytest.raises(MetadataError, match="cannot be"):
        check_kind(name, None, own, BrokerLayers())


def test_a_copy_gets_no_address_unasked():
    known = {**every_broker_config(), **every_topic_config()}
    addresses = [each for name, each in known.items() if name.endswith((".url", ".endpoint"))]
    assert addresses
    assert [each.name for each in addresses if not each.side_effects] == []
