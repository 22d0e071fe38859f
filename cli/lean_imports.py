"""Imports libraries without the large modules that they load for features which we do not use."""

import sys
from importlib import import_module
from types import SimpleNamespace
from typing import Any


def import_structlog() -> Any:
    """Import structlog without rich, which it would use for tracebacks. That saves a twelfth of a
    broker's start-up time, and 5 MiB."""
    return _import_without("structlog", "rich", None)  # so `import rich` is an ImportError


def import_crc32c() -> None:
    """Import crc32c without importlib.metadata, in which it only looks up its `__version__`."""
    _import_without("crc32c", "importlib.metadata", SimpleNamespace(version=lambda name: "unknown"))


def _import_without(library: str, unused: str, substitute: Any) -> Any:
    if unused in sys.modules:
        return import_module(library)
    sys.modules[unused] = substitute
    try:
        return import_module(library)
    finally:
        del sys.modules[unused]
