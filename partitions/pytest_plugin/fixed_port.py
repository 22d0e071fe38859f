"""Starts the broker at `kafka_port` before the project's code is imported.

A project may connect while it is imported, or skip its tests if nothing listens. But only its
conftest.py shows whether `kafka_port` is a setting of its own. So an error of the start is held
back until the session begins.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Collection, Generator, Iterator
from contextlib import contextmanager
from importlib import import_module
from typing import Any

import pytest

from .clusters import SessionClusters
from .overrides import setting_help
from .scan import predicted_size

PORT_HELP = "A fixed port on localhost for the session's Kafka brokers, which then always start."
START_ERRORS = TypeError, ValueError, RuntimeError, pytest.UsageError, pytest.fail.Exception
RESTARTED = (
    "the brokers at `kafka_port` do not suit the collected tests, so they restart empty: what the "
    "imports have created is lost. To avoid this, write `pytest.mark.bad_day(brokers=N)` with one "
    "literal N in your tests or conftest.py, and do not change `kafka_settings` in code"
)
ONE_WORKER = (
    "kafka_port: {} workers of xdist cannot share port {}, because each has its own brokers: run "
    "with `-n 0`, or use `kafka.bootstrap` in place of a fixed port"
)


class FixedPort:
    def __init__(self, config: pytest.Config, clusters: SessionClusters) -> None:
        self._config = config
        self._clusters = clusters
        self._error = ""

    def _is_our_setting(self) -> bool:
        return setting_help(self._config, "kafka_port") == PORT_HELP

    @contextmanager
    def _holding_errors(self) -> Iterator[None]:
        try:
            yield
        except (*START_ERRORS, pytest.PytestWarning) as error:  # `-W error` raises warnings.
            self._error = f"kafka_port: {error}"

    def _raise_error(self) -> None:
        """End the session if there is no broker. A worker of xdist cannot: its tests fail."""
        config = self._config
        if self._error and not config.option.collectonly and not hasattr(config, "workerinput"):
            raise pytest.UsageError(self._error)

    def _start(self, *, is_controller: bool) -> None:
        """Start the broker, unless it runs. xdist's controller only checks the port."""
        clusters = self._clusters
        if self._error or not self._is_our_setting():
            return
        with self._holding_errors():
            clusters.port = int(clusters.setting("kafka_port"))
            if clusters.port and is_controller:
                clusters.stop()  # It runs if only a conftest.py has asked for workers.
                import_module("..fixture.ports", __package__).check(clusters.port)
            elif clusters.port and not clusters.session:
                clusters.shared_size = predicted_size(self._config)
                clusters.session_broker()

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_load_initial_conftests(self) -> Generator[None, Any, None]:
        """Start the broker. A wrapper runs before pytest-django's hook, which imports the apps."""
        options = vars(self._config.known_args_namespace)
        if not options.get("help") and not options.get("version"):
            has_workers = any(map(options.get, ("numprocesses", "tx", "looponfail")))
            runs_here = any(map(options.get, ("collectonly", "usepdb")))
            is_worker = "PYTEST_XDIST_WORKER" in os.environ
            self._start(is_controller=has_workers and not runs_here and not is_worker)
        outcome = yield
        if outcome.excinfo and self._error:  # The import may have failed for lack of the broker.
            sys.stderr.write(f"{self._error}\n")

    def pytest_plugin_registered(self) -> None:
        """Give the port up as soon as a conftest.py has declared its own `kafka_port`."""
        if (self._clusters.port or self._error) and not self._is_our_setting():
            self._clusters.stop()
            self._clusters.port, self._clusters.shared_size, self._error = 0, 0, ""

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionstart(self) -> None:
        """Report a failed start. A plugin that a conftest.py has loaded only starts now."""
        self._start(is_controller=self._config.pluginmanager.has_plugin("dsession"))
        self._raise_error()

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_setupnodes(self, specs: Collection[object]) -> None:
        if self._clusters.port and len(specs) > 1:
            raise pytest.UsageError(ONE_WORKER.format(len(specs), self._clusters.port))

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> None:
        """Restart the brokers if the prediction was wrong, outside of any test's time limit."""
        clusters, config = self._clusters, self._config
        if clusters.port and session.items and not self._error and not config.option.collectonly:
            with self._holding_errors():
                if not clusters.suits_the_tests():
                    config.issue_config_time_warning(pytest.PytestWarning(RESTARTED), stacklevel=2)
                    clusters.stop()
                    clusters.session_broker()
            self._raise_error()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self) -> None:
        if self._error:
            pytest.fail(self._error, pytrace=False)
