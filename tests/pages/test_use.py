from __future__ import annotations

import pytest

from tests.pages.cluster import DESK
from tests.pages.reader import reading

pytestmark = [pytest.mark.live, pytest.mark.soak]


@pytest.fixture
def desk(site):
    """With a cluster at the default address."""
    machine = site.machine(DESK)
    machine.start("quorate dev --ready-file ready")
    machine.run("until [ -e ready ]; do sleep 0.1; done")
    return machine


@pytest.mark.guard
def test_topics(desk):
    with reading("use/topics.md", desk):
        pass


def test_queues(desk):
    with reading("use/queues.md", desk):
        pass


@pytest.mark.guard
def test_delays(desk):
    with reading("use/delays.md", desk) as page:
        page.start("python retry.py")


def test_schemas(site):
    machine = site.machine(DESK)
    with reading("use/schemas.md", machine) as page:
        page.start("quorate dev --registry")


def test_apply(site):
    with reading("use/apply.md", site.machine(DESK)) as page:
        page.start("quorate dev --registry")


def test_tables(desk):
    with reading("use/tables.md", desk):
        pass
