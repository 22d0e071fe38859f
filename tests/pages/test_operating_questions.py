"""The recipes for a long shutdown, a fast clock, temporary access and two data centres."""

import re
import time

import pytest

from tests.kits.live.waiting import wait_for
from tests.kits.pages.cluster import DESK
from tests.kits.pages.lone_broker import ALONE, LOCAL, start
from tests.kits.pages.reader import SOON_S, block_of, follow, reading

pytestmark = [pytest.mark.live, pytest.mark.soak]

MINUTE_MS = 60_000


def test_records_outlast_a_shutdown_only_where_retention_was_lifted(site):
    machine = site.machine(DESK)
    settings = ALONE + LOCAL + "log.retention.ms = 1000\nlog.retention.check.interval.ms = 500\n"

    def values(topic):
        return machine.run(f"quorate consume {topic} --until-end 2> /dev/null").split()

    broker = start(machine, settings)
    machine.run("""
        quorate topic create clicks
        for topic in orders forgotten; do quorate topic create $topic -c retention.ms=1s; done
    """)
    with reading("operate/shutdown.md", machine) as page:
        page.follow("log.retention.ms=-1")
        machine.run("for t in clicks orders forgotten; do echo 1 | quorate produce $t; done")
        broker.interrupt()
        start(machine, settings)
        wait_for(lambda: not values("forgotten"), SOON_S, "the topic's own retention")
        assert values("clicks") == values("orders") == ["1"]
    wait_for(lambda: not values("clicks"), SOON_S, "the former retention")


def test_a_line_in_the_file_keeps_the_records_of_a_cluster_that_is_down_already(site):
    machine = site.machine(DESK)
    settings = ALONE + LOCAL + "log.retention.check.interval.ms = {}\nlog.retention.ms = {}\n"
    broker = start(machine, settings.format(60 * MINUTE_MS, 1000))
    machine.run("""
        quorate topic create clicks; quorate topic create own -c retention.ms=1s
        for topic in clicks own; do echo 1 | quorate produce $topic; done
    """)
    broker.interrupt()
    start(machine, settings.format(500, -1))
    read = "quorate consume {} --until-end 2> /dev/null"
    wait_for(lambda: not machine.run(read.format("own")), SOON_S, "the topic's own retention")
    assert machine.run(read.format("clicks")) == "1\n"


@pytest.mark.guard
def test_a_search_by_time_stops_at_a_record_from_the_future(site):
    machine = site.machine(DESK)
    start(machine, ALONE + LOCAL)
    now_ms = time.time_ns() // 1_000_000

    def produce(key, minutes):
        record = f'{{"key":"{key}","value":"v","timestamp_ms":{now_ms + minutes * MINUTE_MS}}}'
        return machine.type(f"echo '{record}' | quorate produce orders --input json")

    def keys(options):
        return machine.run(
            f"quorate consume orders {options} --format '%k\\n' 2> /dev/null"
        ).split()

    machine.run("quorate topic create orders --partitions 1")
    for key, minutes in ("before", -1), ("fast", 30), ("after", -1):
        assert produce(key, minutes).wait() == 0
    between = now_ms + 15 * MINUTE_MS
    with reading("operate/clocks.md", machine) as page:
        assert re.findall(r"(?m)^0 \d+ \w+$", page.follow("--since")) == ["0 1 fast"]
        assert keys(f"--until {between}") == ["before", "after"]
        machine.run(
            f"quorate group reset-offsets g --topic orders --to-datetime {between} --execute"
        )
        assert keys("--group g --count 2") == ["fast", "after"]
    refused = produce("fast", 30)
    assert refused.wait() != 0
    assert "timestamp" in refused.output.lower()


def test_temporary_access_ends_and_only_the_request_log_shows_its_reads(site):
    machine = site.machine(DESK)
    settings = 'listeners = "SASL_PLAINTEXT://127.0.0.1:9092"\n'
    settings += block_of("operate/acls.md", "authorizer.class.name").text
    admin = "--add-scram 'SCRAM-SHA-256=[name=admin,password=of-admin]'"
    broker = start(machine, ALONE + settings, admin)
    machine.save(
        "client.properties",
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n"
        "sasl.username=admin\nsasl.password=of-admin\n",
    )
    machine.run("""
        export QUORATE_CLIENT_CONFIG=client.properties
        quorate topic create orders; seq 3 | quorate produce orders
    """)
    printed = follow(block_of("operate/temporary-access.md", "user create"), machine)
    password = re.search(r"password:\s+(\S+)", printed)[1]
    login = f"-X sasl.username=auditor -X sasl.password={password}"
    follow(block_of("operate/audit.md", "broker loggers"), machine)
    assert "1\n2\n3\n" in machine.run(f"quorate consume orders -g auditor -c 3 {login}")
    machine.save("quorate-1.log", "\n".join(re.findall(".*api=FETCH.*", broker.output)[-20:]))
    reads = follow(block_of("operate/audit.md", "api=FETCH"), machine)
    assert "auditor" in reads and "fetch_offset" in reads
    assert "[audit]" not in reads
    follow(block_of("operate/temporary-access.md", "user delete"), machine)
    assert machine.type(f"quorate consume orders --until-end {login}").wait() != 0
    assert "auditor" not in machine.run("quorate acl list")


def test_a_standby_takes_over_when_the_first_data_centre_is_lost(site):
    first, standby = site.machine(1), site.machine(4)
    listener = 'listeners = "PLAINTEXT://broker{}.example:9092"\n'
    lost = start(first, ALONE + listener.format(1))
    start(standby, ALONE + listener.format(4))
    first.run("""
        export QUORATE_BOOTSTRAP=broker1.example:9092
        quorate topic create orders; seq 9 | quorate produce orders
        quorate consume orders --group billing --count 6
    """)
    standby.run("export QUORATE_BOOTSTRAP=broker4.example:9092")
    with reading("operate/zones.md", standby) as page:
        (mirror,) = page.start("mirror run")
        standby.run("""
            until quorate group describe billing -o json | grep '"offset": 6'; do sleep 1; done
        """)
        lost.interrupt()
        mirror.interrupt()
        page.take("mirror promote")
    promotion = standby.type(block_of("operate/zones.md", "mirror promote").text)
    assert promotion.wait() == 7, promotion.output
    standby.run("echo 10 | quorate produce orders")
    assert "7\n8\n9\n10\n" in standby.run("quorate consume orders --group billing --count 4")
