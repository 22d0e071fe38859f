"""The fixtures `kafka` and `kafka_broker`."""

# Older releases of pytest evaluate the annotations of fixtures, whose types load later.
from __future__ import annotations

from collections.abc import Iterator
from contextlib import nullcontext
from typing import TYPE_CHECKING, cast

import pytest

from .clusters import refusals, testbroker
from .marks import is_marked
from .overrides import named_broker
from .plugin import configs, plugin_of

if TYPE_CHECKING:
    from partitions.testbroker import Kafka

UNDELETABLE = (
    "the fixture `kafka` deletes each test's topics, which delete.topic.enable=false forbids: use "
    "only the fixture `kafka_broker`, or `with kafka_broker(settings=...)`"
)


@pytest.fixture(scope="session")
def kafka_broker() -> Iterator[Kafka]:
    """Provide one Kafka broker for the whole session, which keeps its topics between tests.

    `kafka_broker.bootstrap` is its address. If a test that is marked `bad_day` or `nemesis` uses
    this fixture, the fixture is the cluster into which the faults are injected.
    """
    if configs:
        yield plugin_of(configs[-1]).clusters.session_broker()
    else:  # The project has imported only the fixtures, without the hooks.
        with testbroker().kafka_broker() as broker:
            yield broker


@pytest.fixture
def _kafka_faults(request: pytest.FixtureRequest) -> Iterator[Kafka]:
    """Provide the Kafka cluster for a test with one of the fault injection marks, `bad_day` or
    `nemesis`, and end all faults after the test."""
    plugin, item = plugin_of(request.config), request.node
    clusters = plugin.clusters
    with refusals():
        brokers = clusters.cluster(clusters.size_for(item), clusters.options_for(item))
    brokers.begin_test()
    plugin.faults.brokers[item] = brokers
    yield brokers
    brokers.heal()


@pytest.fixture
def kafka(request: pytest.FixtureRequest) -> Iterator[Kafka]:
    """Provide the session's Kafka broker, and afterwards delete the topics that the test has
    created, and undo its changes of broker settings and quotas.

    `kafka.bootstrap` is its address, and `kafka.schema_registry` the URL of an empty registry.
    """
    plugin, item = plugin_of(request.config), request.node
    clusters, hints = plugin.clusters, plugin.hints
    broker = _broker_for(request)
    if broker._settings.get("delete.topic.enable", "").strip().lower() == "false":
        pytest.fail(UNDELETABLE, pytrace=False)
    before = broker._admin.snapshot()
    broker._tell_supervisor("save_settings")
    hints.is_after_transactions = broker in hints.with_transactions

    def clean_up() -> None:
        if broker._process is not None and (is_marked(item) or clusters.shared_size):
            broker.heal()
        broker._tell_supervisor("restore_settings")  # first: a limit may hinder the other steps
        broker._end_rebalances()
        if broker.topics() - before.topics and broker._admin.has_transactions:
            hints.with_transactions.add(broker)
        hints.still_read |= broker._admin.restore(before, has_failed=plugin.outcome.has_failed)
        broker._wait_for_metadata()  # or the next test might still see, and so keep, the topics

    # Brokers validate records only against `_schemas`, where the session has the file's schemas.
    shares_schemas = clusters.setting("kafka_apply") and "_schemas" in before.topics
    try:
        with nullcontext() if shares_schemas else broker.own_schema_registry():
            clusters.apply(broker)
            yield broker
    finally:
        try:
            clean_up()
        except Exception, pytest.fail.Exception:  # The test's time may have run out just now.
            clean_up()
            raise


def _broker_for(request: pytest.FixtureRequest) -> Kafka:
    if is_marked(request.node):
        return cast("Kafka", request.getfixturevalue("_kafka_faults"))
    clusters = plugin_of(request.config).clusters
    with refusals():
        options = clusters.options_for(request.node)
        if options != clusters.session_options():
            return clusters.cluster(0, options)
    return named_broker(request) or clusters.session_broker()
