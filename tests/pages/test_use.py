import re

import pytest

from tests.kits.live.waiting import wait_for
from tests.kits.pages.cluster import DESK
from tests.kits.pages.reader import SOON_S, block_of, follow, reading

pytestmark = [pytest.mark.live, pytest.mark.soak]


@pytest.fixture
def desk(site):
    """With a cluster at the default address."""
    machine = site.machine(DESK)
    machine.start("quorate dev --ready-file ready")
    machine.run("until [ -e ready ]; do sleep 0.1; done")
    return machine


def start_second_cluster(desk):
    desk.start("quorate dev --nodes 1 --port 19092 --ready-file second")
    wait_for((desk.home / "second").exists, SOON_S, "the second cluster")


def test_topics(desk):
    with reading("use/topics.md", desk):
        pass
    with reading("use/records.md", desk):
        pass
    with reading("use/retention.md", desk):
        pass


def test_commands(desk):
    with reading("use/commands.md", desk):
        pass


def test_copying(desk):
    start_second_cluster(desk)
    with reading("use/copying.md", desk):
        pass
    read = "quorate consume {} --until-end --format '%k %s\\n' | sort"
    original = desk.run(read.format("orders"))
    assert "ann@example.org" in original
    assert desk.run(read.format("orders-2")) == original
    assert desk.run(read.format("orders -b 127.0.0.1:19092")) == original
    assert not re.search("ann|example", desk.run(read.format("orders-clean")))


def test_sending_again(desk):
    with reading("use/producers.md", desk) as page:
        page.take("acks=all")


def test_a_slow_handler(desk):
    """The job takes seconds here. With a shorter poll interval, the consumer leaves its group."""
    quick = {"sleep(20 * 60)": "sleep(6)"}
    with reading("use/consumers.md", desk) as page:
        page.own = quick
        page.take("group.id=billing")
    script = block_of("use/consumers.md", "sleep(20 * 60)")
    follow(script.replaced(quick | {"30 * 60 * 1000": "2000", '"render"': '"hasty"'}), desk)
    hasty = desk.type("python render.py")
    assert hasty.wait() == 1
    assert "maximum poll interval" in hasty.output


def test_share_groups(desk):
    with reading("use/share-groups.md", desk) as page:
        page.start("python worker.py")


def test_a_standby(site):
    desk = site.machine(DESK)
    source = desk.start("quorate dev --nodes 1 --ready-file ready")
    wait_for((desk.home / "ready").exists, SOON_S, "the source")
    start_second_cluster(desk)
    desk.run("quorate topic create orders; echo tea | quorate produce orders")
    copied = "quorate consume orders --until-end -b 127.0.0.1:19092 || true"
    with reading("use/standby.md", desk) as page:
        (mirror,) = page.start("mirror run")
        wait_for(lambda: "tea" in desk.run(copied).split(), SOON_S, "the copy")
        source.interrupt()
        mirror.interrupt()
    desk.run("echo jam | quorate produce orders -b 127.0.0.1:19092")
    assert desk.run(copied).split()[:2] == ["tea", "jam"]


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
    masked = machine.run("""
        set -o pipefail  # The recipe of use/copying.md, for records with a schema.
        quorate topic create orders-clean
        quorate consume orders --until-end --decode -o json | jq -c '.value.item = "***"' |
            quorate produce orders-clean --input json --value-schema orders-value
        quorate consume orders-clean --until-end --decode
    """)
    assert '{"item": "***", "price": "4.50"' in masked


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
    follow(block_of("use/groups.md", "billing.csv"), desk)
    assert "40" in desk.run("quorate group describe invoices").split()
    for text in ("--to-earliest", "offsets.csv", "group delete"):
        follow(block_of("use/groups.md", text), desk)
    assert "orders,0,0" in desk.run("cat offsets.csv")
    assert "billing" not in desk.run("quorate group list")


def test_reprocessing_of_a_streams_application(desk):
    """An ordinary group with these topics stands in for the application."""
    desk.run("""
        quorate topic create orders my-application-counts-{repartition,changelog}
        seq 3 | quorate produce orders
        quorate consume orders --group my-application --count 3
    """)
    with reading("use/streams.md", desk):
        pass
    assert "my-application" not in desk.run("quorate topic list")
    assert "1\n2\n3\n" in desk.run("quorate consume orders --group my-application --until-end")


def test_daily_commands_of_operators(desk):
    for page, texts in {
        "monitoring": ("cluster health", "loggers", "monitoring dashboard"),
        "authentication": ("user create alice", "user passwd"),
        "quotas": ("max.connections.per.ip",),
    }.items():
        for text in texts:
            follow(block_of(f"operate/{page}.md", text), desk)


def test_finding_the_record_that_crashes_a_consumer(desk):
    desk.run("""
        quorate topic create orders
        printf '%s\\n' '{"n": 0}' '{"n": 1}' '{"n": 2}' '{"n":' '{"n": 4}' | quorate produce orders
    """)
    follow(block_of("use/groups.md", "--errors keep"), desk)
