"""Registers our settings, marks and hooks with pytest."""

import sys
from typing import Any, cast

import pytest

from .cleanup import SessionCleanup
from .clusters import SIZE_HELP, SessionClusters
from .faults import FaultHooks
from .fixed_port import PORT_HELP, FixedPort
from .hints import SummaryHints
from .marks import MARKERS
from .outcome import CurrentOutcome
from .overrides import setting_help

NAME = "quorate-faults"
configs: list[pytest.Config] = getattr(sys.modules.get(f"_quorate.{__name__}"), "configs", [])
"""The configuration of each pytest run in this process, the innermost run last. A project that
imports the fixtures by their public name gets a second copy of this module, which shares it."""


class KafkaPlugin:
    """The hooks of one pytest run. They are registered once, even if a project also imports this
    package by its public name."""

    def __init__(self, config: pytest.Config, *, has_settings: bool) -> None:
        self.hints = SummaryHints()
        self.clusters = SessionClusters(
            config, self.hints.cluster_notes.append, has_settings=has_settings
        )
        self.outcome = CurrentOutcome()
        self.faults = FaultHooks(self.outcome)
        cleanup = SessionCleanup(self.clusters, self.outcome)
        port = FixedPort(config, self.clusters)
        config.pluginmanager.register(self, NAME)
        # pytest calls the last one first: groups are cleaned before faults begin, and the state of
        # the previous test is reset before a setup can fail.
        for hooks in (self.clusters, port, self.faults, self.hints, cleanup, self.outcome):
            config.pluginmanager.register(hooks)
        config.add_cleanup(port.release)  # pytest may end without a session.

    def pytest_configure(self, config: pytest.Config) -> None:
        for marker in MARKERS:
            config.addinivalue_line("markers", marker)


def plugin_of(config: pytest.Config) -> KafkaPlugin:
    """Return the run's hooks, and register them if the project has imported only the fixtures."""
    found: KafkaPlugin | None = config.pluginmanager.get_plugin(NAME)
    return found or KafkaPlugin(config, has_settings=False)


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    if pluginmanager.has_plugin(NAME):
        return
    config = cast("pytest.Config", pluginmanager.get_plugin("pytestconfig"))
    configs.append(config)
    config.add_cleanup(lambda: configs.remove(config))
    KafkaPlugin(config, has_settings=True)
    parser.addini("kafka_apply", "A file of `quorate apply` for the Kafka brokers, below rootdir.")
    parser.addini("kafka_settings", "Settings of the Kafka brokers, as NAME=VALUE.", "linelist")
    parser.addini("kafka_secure", "Give the Kafka brokers TLS, SCRAM and ACLs.", "bool", False)
    number: Any = "int" if getattr(pytest, "version_tuple", ()) >= (8, 4) else None
    if setting_help(config, "kafka_port") is None:  # An earlier plugin may have declared its own.
        parser.addini("kafka_port", PORT_HELP, number, 0)
    if setting_help(config, "kafka_cluster_size") is None:
        parser.addini("kafka_cluster_size", SIZE_HELP, number, 0)
    parser.getgroup("kafka").addoption(
        "--nemesis-seed",
        type=int,
        help="Seed of tests that are marked `nemesis`. [default: random]",
    )
