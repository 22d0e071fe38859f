"""The pytest fixture `metadata_store`, for tests of any project (docs/embed/testing.md).

pytest imports this in every project of an environment with quorate, so it imports none of our
packages until a test asks for the fixture.
"""

# Older releases of pytest evaluate the annotations of fixtures, whose types load later.
from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from importlib import import_module
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from jepsen.live.fixture_store import StoreCluster, StoreMembers


_members: dict[object, StoreMembers] = {}
"""The processes of each pytest session. They are no fixture of their own, so that a project which
loads no plugins only has to import `metadata_store`."""


@pytest.fixture
def metadata_store(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[StoreCluster]:
    """Start a new key-value store of three members, which listen at `addresses`.

    A test injects faults with the methods `unavailable`, `expire` (a lease), `cut_off` (a member),
    `cut_off_clients` and `change_leader`.
    """
    import_module("quorate.suite")  # Its error names a module of the project that hides ours.
    from jepsen.live.fixture_store import new_store, store_members

    session = request.session
    if session not in _members:
        stack = ExitStack()
        session.addfinalizer(stack.close)
        directory = tmp_path_factory.mktemp("metadata_store")
        _members[session] = stack.enter_context(store_members(directory))
        stack.callback(_members.pop, session)
    with new_store(_members[session]) as cluster:
        yield cluster
