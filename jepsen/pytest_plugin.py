"""The pytest fixture `metadata_store`, for tests of any project (docs/embed/service.md).

pytest imports this in every project of an environment with quorate, so it imports none of our
packages until a test asks for the fixture.
"""

# Older releases of pytest evaluate the annotations of fixtures, whose types load later.
from __future__ import annotations

from collections.abc import Iterator
from importlib import import_module
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from jepsen.live.fixture_store import StoreCluster


@pytest.fixture
def metadata_store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[StoreCluster]:
    """Start a new key-value store of three members, which listen at `addresses`.

    A test injects faults with the methods `expire` (a lease), `cut_off` (a member),
    `cut_off_clients` and `change_leader`.
    """
    import_module("quorate.suite")  # Its error names a module of the project that hides ours.
    from jepsen.live.fixture_store import store_cluster

    with store_cluster(tmp_path_factory.mktemp("metadata_store")) as cluster:
        yield cluster
