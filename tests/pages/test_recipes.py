"""Procedures of an operator's first week, typed as the manual prints them."""

import json
import re
from base64 import b64encode

import pytest

from tests.kits.live.waiting import wait_for
from tests.kits.pages.blocks import DOCS, Block, blocks
from tests.kits.pages.cluster import DESK, OWN_SECRET
from tests.kits.pages.lone_broker import ALONE, LOCAL, start
from tests.kits.pages.reader import SOON_S, block_of, follow, numbered

pytestmark = [pytest.mark.live, pytest.mark.soak]


def test_growing_from_one_broker_to_three(site):
    first, *others = [site.machine(number) for number in (1, 2, 3)]
    broker = start(first, ALONE + LOCAL)
    first.run("quorate topic create orders; seq 9 | quorate produce orders")
    first.run("quorate consume orders --group billing --count 6")
    broker.interrupt()
    deployed = block_of("operate/deploy.md", "node.id = 1").replaced(OWN_SECRET)
    settings = deployed.text.partition("auto.replica")[0]
    voters = f'controller.quorum.voters = ["1@broker1.example:9192:{1:032x}"]'
    broker = start(first, settings + voters)
    joining = block_of("operate/scaling.md", "bootstrap.servers").text
    for machine in others:
        start(machine, numbered(Block(settings, ""), machine).text + joining)
    first.run("export QUORATE_BOOTSTRAP=broker2.example:9092")
    assert "__consumer_offsets" in first.run("quorate cluster health || true")
    assert "warning" not in follow(block_of("operate/scaling.md", "voters add $n"), first)
    broker.interrupt()
    assert "7\n8\n9\n" in first.run("quorate consume orders --group billing --count 3")
    first.run("quorate topic create later")


def test_rotating_a_password(site):
    machine = site.machine(DESK)
    settings = 'listeners = "SASL_PLAINTEXT://127.0.0.1:9092"\n'
    settings += block_of("operate/acls.md", "authorizer.class.name").text
    start(machine, ALONE + settings, "--add-scram 'SCRAM-SHA-256=[name=admin,password=of-admin]'")
    machine.save(
        "client.properties",
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n"
        "sasl.username=admin\nsasl.password=of-admin\n",
    )
    machine.run("""
        export QUORATE_CLIENT_CONFIG=client.properties
        quorate topic create orders; seq 9 | quorate produce orders
        echo the-old-password | quorate user create billing
        quorate acl create billing --consume orders --group billing
    """)
    printed = follow(block_of("operate/authentication.md", "user create billing-2"), machine)
    password = re.search(r"password:\s+(\S+)", printed)[1]
    consume = "quorate consume orders -g billing -c 3 -X sasl.username={} -X sasl.password={}"
    assert "1\n2\n3\n" in machine.run(consume.format("billing", "the-old-password"))
    assert "4\n5\n6\n" in machine.run(consume.format("billing-2", password))
    follow(block_of("operate/authentication.md", "user delete billing"), machine)
    assert "7\n8\n9\n" in machine.run(consume.format("billing-2", password))


@pytest.mark.guard
def test_erasing_a_customer(site):
    """The record of `cy` is alone in its partition, and older than the default retention. The
    backup has a user's credentials."""
    machine = site.machine(DESK)
    machine.run("mkdir objects")
    tiering = f'remote.log.storage.url = "file://{machine.home}/objects"\n'
    tiering += "remote.log.manager.task.interval.ms = 500\nlog.retention.check.interval.ms = 500"
    start(machine, ALONE + LOCAL + tiering)
    machine.run(r"""
        quorate topic create customers -c cleanup.policy=compact
        quorate topic create orders -p 3 -c remote.storage.enable=true -c local.retention.ms=1s \
            -c retention.ms=-1
        export old='{"key":"cy","value":"Ash Road","timestamp_ms":1600000000000,"partition":1}'
        echo "$old" | quorate produce orders --input json
        for topic in customers orders; do
            printf 'ann:Elm Street\nbob:Oak \xff Lane\n' | quorate produce $topic -K :
        done
        quorate user create alice --generate
        echo 'correct horse battery staple' > passphrase
        quorate backup create ./backup --passphrase-file passphrase
        until grep -rq 'Elm Street' objects; do sleep 0.5; done
        grep -rq 'Elm Street' backup
    """)
    for block in blocks(DOCS / "operate/erase.md"):
        follow(block, machine)
    (point,) = json.loads(machine.run("quorate backup list ./backup -o json"))
    assert point["users"]
    search = "grep -rl --exclude-dir wal 'Elm Street' backup objects /var/lib/quorate"
    wait_for(lambda: not machine.run(f"{search} || true"), SOON_S, "the last copy's deletion")
    machine.run("quorate topic create later -p 3 -c retention.basis=timestamp")
    machine.run('echo "$old" | quorate produce later --input json')
    read = "quorate consume {} --until-end --value-encoding base64"
    old = b64encode(b"Ash Road").decode()
    wait_for(lambda: old not in machine.run(read.format("later")), SOON_S, "the default retention")
    machine.run("quorate backup restore ./backup --topic orders-2=restored")
    for topic in "orders-2", "restored":
        kept = machine.run(read.format(topic))
        assert old in kept
        assert b64encode(b"Oak \xff Lane").decode() in kept


def test_each_side_of_a_containers_network_gets_its_own_address(site):
    """Namespaces stand in for containers, and the broker's loopback for a published port."""
    host, container = site.machine(1), site.machine(2)
    variables = block_of("operate/containers.md", "QUORATE_ADVERTISED_LISTENERS").text
    host.run(f"set -a\n{variables.replace(': ', '=')}")
    start(host, ALONE)
    host.run("quorate topic create t -b localhost; echo hello | quorate produce t -b localhost")
    container.run("echo 10.0.0.1 broker1 >> /etc/hosts")
    assert "hello" in container.run("quorate consume t --until-end -b broker1:19092")
    assert "broker1:19092" in container.run("quorate broker list -b broker1:19092")


@pytest.mark.guard
def test_the_request_log_says_why_a_consumer_gets_nothing(site):
    machine = site.machine(DESK)
    broker = start(machine, ALONE + LOCAL)
    machine.run("quorate topic create orders; seq 3 | quorate produce orders")
    machine.run(block_of("operate/monitoring.md", "broker loggers").text.splitlines()[0])
    machine.save(
        "consumer.py",
        "from confluent_kafka import Consumer\n"
        "consumer = Consumer({'bootstrap.servers': '127.0.0.1:9092', 'group.id': 'billing',\n"
        "                     'group.protocol': 'consumer'})\n"
        "consumer.subscribe(['orders'])\n"
        "consumer.poll()\n",
    )
    machine.start("python consumer.py")
    wait_for(lambda: "'fetch_offset': 3, 'high_watermark': 3" in broker.output, SOON_S, "a fetch")
    for text in ("assigned=orders-0", "'committed_offset': -1", "'latest', 'offset': 3"):
        assert text in broker.output


def test_finding_a_hot_partition(site):
    machine = site.machine(DESK)
    start(machine, ALONE + LOCAL)
    machine.run("""
        quorate topic create orders --partitions 6
        (seq 9000 | sed s/^/acme:/; seq 1000 | sed 's/.*/c&:1/') | quorate produce orders -K :
    """)
    assert "orders" in machine.run("quorate client list")
    follow(block_of("operate/monitoring.md", "uniq -c"), machine)
    assert "BYTES/S" in follow(block_of("operate/monitoring.md", "--sample"), machine)


def test_finding_who_deleted_a_topic(site):
    machine = site.machine(DESK)
    broker = start(machine, ALONE + LOCAL)
    machine.run("""
        for topic in orders unlogged; do quorate topic create $topic; done
        quorate topic delete orders
        quorate broker loggers root=WARN
        quorate topic delete unlogged
    """)
    broker.interrupt()
    machine.save("quorate-1.log", broker.output)
    (line,) = follow(block_of("operate/audit.md", "DELETE_TOPICS"), machine).splitlines()
    assert "peer=127.0.0.1:" in line
    assert broker.output.count("api=DELETE_TOPICS") == 1
