"""Log levels, which clients can change at run time (Kafka's broker loggers).

A logger covers a package. Without a level of its own it has the root's. Levels belong to the
process, and a restart resets them. Only the request log has lines below INFO. It does not inherit
the root's level, so that nobody turns it on by accident.
"""

import sys
from collections.abc import MutableMapping
from typing import Any

from structlog import DropEvent

ROOT = "root"
REQUESTS = "kafka.request.logger"
"""The logger of the request log, by its name in Kafka."""
_OF_PACKAGE = {
    "metadata": "metadata",
    "partitions.broker.api": "partitions.api",
    "partitions.broker.coordinators": "partitions.coordinators",
    "partitions.broker.replicas": "partitions.replicas",
    "partitions.broker.server": "partitions.server",
    "raftlog": "raftlog",
}
"""The logger of each package that has one. Users type these names, so they never change."""
NAMES = (REQUESTS, *_OF_PACKAGE.values(), ROOT)
LEVELS = {"TRACE": 5, "DEBUG": 10, "INFO": 20, "WARN": 30, "ERROR": 40, "FATAL": 50}
"""Kafka's names of the levels; a line is written if its weight is at least its logger's."""

_METHODS = {"debug": 10, "info": 20, "warning": 30, "warn": 30, "error": 40, "exception": 40}
_DEFAULT = "INFO"
_REQUEST_LOG_MODULE = "partitions.broker.api.request_log"


class Loggers:
    """Holds the log level of each logger of one process."""

    __slots__ = ("_given", "logs_requests")

    def __init__(self) -> None:
        """Set the level of every logger to INFO, the default."""
        self._given: dict[str, str] = {}
        self.logs_requests = False
        """Whether the request log is on. Sessions read this for every request."""

    def levels(self) -> dict[str, str]:
        """Return the effective level of every logger, by the logger's name."""
        root = self._given.get(ROOT, _DEFAULT)
        return {
            name: self._given.get(name, _DEFAULT if name == REQUESTS else root) for name in NAMES
        }

    def set(self, name: str, level: str | None) -> None:
        """Set the level of a logger; None resets it."""
        if level is None:
            self._given.pop(name, None)
        else:
            self._given[name] = level
        self.logs_requests = LEVELS[self.levels()[REQUESTS]] <= LEVELS["DEBUG"]

    def keep(
        self, _: Any, method: str, event: MutableMapping[str, Any]
    ) -> MutableMapping[str, Any]:
        """Drop a log line that is below the level of the caller's logger. This is a structlog
        processor."""
        if self._given:
            weight = _METHODS.get(method, LEVELS["FATAL"])
            if weight < LEVELS[self.levels()[_caller()]]:
                raise DropEvent
        return event


def _caller() -> str:
    """Return the logger of the module that has called structlog, found by walking up the stack."""
    frame = sys._getframe(2)
    while frame.f_back is not None:
        module = str(frame.f_globals.get("__name__", ""))
        if module == _REQUEST_LOG_MODULE:
            return REQUESTS
        if not module.startswith("structlog"):
            return _logger_of(module)
        frame = frame.f_back
    return ROOT


def _logger_of(module: str) -> str:
    for package, name in _OF_PACKAGE.items():
        if f"{module}.".startswith(f"{package}."):
            return name
    return ROOT


LOGGERS = Loggers()
"""The log levels of the whole process."""
