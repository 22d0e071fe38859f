"""A store of one member."""

from collections.abc import Iterator
from pathlib import Path

import pytest

import metadata.blocking
from raftlog import free_ports


@pytest.fixture
def member(tmp_path: Path) -> Iterator[str]:
    """The address of a store's only member."""
    address = f"127.0.0.1:{free_ports.pick(1)[0]}"
    with metadata.blocking.open(tmp_path / "member", address):
        yield address
