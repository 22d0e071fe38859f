import pytest

from tests.kits.pages.cluster import DESK
from tests.kits.pages.reader import block_of, follow, reading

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


def test_consumer_lag_and_offsets(desk):
    desk.run("quorate topic create orders; seq 100 | quorate produce orders")
    desk.run("quorate consume orders --group billing --count 60")
    assert "40" in follow(block_of("use/groups.md", "group list"), desk).split()
    for text in ("reset-offsets billing", "--export", "group delete"):
        follow(block_of("use/groups.md", text), desk)
    assert "orders,0,0" in desk.run("cat offsets.csv")
    assert "billing" not in desk.run("quorate group list")


def test_daily_commands_of_operators(desk):
    for page, texts in {
        "monitoring": (
            "cluster health",
            "log dirs",
            "client list",
            "loggers",
            "monitoring dashboard",
        ),
        "authentication": ("user create alice", "user passwd"),
        "acls": ("max.connections.per.ip",),
    }.items():
        for text in texts:
            follow(block_of(f"operate/{page}.md", text), desk)
