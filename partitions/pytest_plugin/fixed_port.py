"""Starts the broker at `kafka_port` before the project's code is imported.

A project may connect while it is imported, or skip its tests if nothing listens. But only its
conftest.py shows whether `kafka_port` is a setting of its own. So an error of the start is held
back until the session begins, or until the selected tests show which size they need.
"""

import os
import sys
from collections.abc import Collection, Generator, Iterator
from contextlib import ExitStack, contextmanager
from importlib import import_module
from typing import Any

import pytest

from .clusters import SessionClusters
from .overrides import setting_help
from .scan import predicted_size

PORT_HELP = "A fixed port on localhost for the session's Kafka brokers, which then always start."
START_ERRORS = TypeError, ValueError, RuntimeError, pytest.UsageError, pytest.fail.Exception
RESTARTED = (
    "The brokers at `kafka_port` did not suit the selected tests, and had to restart empty: what "
    "the imports had created was lost. To avoid this, set `kafka_cluster_size = {}` in pytest's "
    "settings, and do not change `kafka_settings` in code."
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
        self._may_retry = False
        """Whether the error may be due to a wrong prediction of the size."""
        self._reservation = ExitStack()

    def release(self) -> None:
        """Stop the brokers, and then let others have the port."""
        with self._reservation:
            self._clusters.stop()

    def _is_our_setting(self) -> bool:
        return setting_help(self._config, "kafka_port") == PORT_HELP

    @contextmanager
    def _holding_errors(self) -> Iterator[None]:
        try:
            yield
        except START_ERRORS as error:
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
            if not clusters.port:
                clusters.port = int(clusters.setting("kafka_port"))
                if not clusters.port:
                    return
                self._reserve()
            if is_controller:
                clusters.stop()  # It runs if only a conftest.py has asked for workers.
            if not clusters.session:
                import_module("..clients.fixture.ports", __package__).check(clusters.port)
                if not is_controller:
                    self._start_before_imports()

    def _reserve(self) -> None:
        reserved = import_module("..clients.fixture.port_lock", __package__).reserved
        only_collects = self._config.known_args_namespace.collectonly
        self._reservation.enter_context(reserved(self._clusters.port, only_collects=only_collects))

    def _start_before_imports(self) -> None:
        """Start the configured or the predicted cluster. If a predicted one cannot start, the
        imports get a plain broker."""
        clusters = self._clusters
        configured = clusters.configured_size()
        clusters.shared_size = configured or predicted_size(self._config)
        self._may_retry = not configured
        try:
            clusters.session_broker()
        except START_ERRORS:
            if configured or not clusters.shared_size:
                raise
            clusters.stop()
            clusters.shared_size = 0
            clusters.session_broker()

    @pytest.hookimpl(hookwrapper=True, tryfirst=True)
    def pytest_load_initial_conftests(self) -> Generator[None, Any]:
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
            self.release()
            self._clusters.port, self._clusters.shared_size, self._error = 0, 0, ""

    @pytest.hookimpl(tryfirst=True)
    def pytest_sessionstart(self) -> None:
        """Report a failed start. A plugin that a conftest.py has loaded only starts now."""
        self._start(is_controller=self._config.pluginmanager.has_plugin("dsession"))
        if not self._may_retry:
            self._raise_error()

    @pytest.hookimpl(optionalhook=True)
    def pytest_xdist_setupnodes(self, specs: Collection[object]) -> None:
        if self._clusters.port and len(specs) > 1:
            raise pytest.UsageError(ONE_WORKER.format(len(specs), self._clusters.port))

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> None:
        """Restart the brokers if the prediction was wrong, outside of any test's time limit."""
        clusters = self._clusters
        if not clusters.port or self._config.option.collectonly:
            return
        if self._may_retry and clusters.shared_size:  # What has failed was a plain broker.
            self._error = ""
        if session.items and not self._error:
            with self._holding_errors():
                if not clusters.suits_the_tests():
                    clusters.note(RESTARTED.format(clusters.shared_size or 1))
                    clusters.stop()
                    clusters.session_broker()
        self._raise_error()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self) -> None:
        if self._error:
            pytest.fail(self._error, pytrace=False)
