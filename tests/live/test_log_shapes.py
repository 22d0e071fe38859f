"""The Python clients read logs of all shapes. `make interop ONLY=shapes` has the other clients."""

import pytest

from jepsen.systems.quorate import Quorate
from tests.interop.old_clients.cluster import running
from tests.interop.shapes import readers
from tests.interop.shapes.table import Table

pytestmark = pytest.mark.live


def test_python_clients_get_every_record_and_then_idle() -> None:
    with running(Quorate, nodes=(1,)) as cluster:
        readers.check(Table(cluster), readers.PYTHON)
