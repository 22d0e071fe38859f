"""Two teams follow the manual's recipe, on one broker with a registry and an identity provider.

The provider is a mock. `tests.interop.keycloak` follows the recipe with the real one.
"""

import json

import pytest

from tests.kits.live.waiting import wait_for
from tests.kits.pages.cluster import DESK
from tests.kits.pages.lone_broker import ALONE, start
from tests.kits.pages.reader import SOON_S, block_of, follow
from tests.pages.identity_provider import start_provider

pytestmark = [pytest.mark.live, pytest.mark.soak, pytest.mark.timeout(900)]

PAGE = "operate/teams.md"
OWN = {"https://id.example": "http://127.0.0.1:8000", "SASL_SSL": "SASL_PLAINTEXT"}
OWN |= {"ssl.ca.location=ca.pem\n": ""}
TRANSACTION = """
import sys
from confluent_kafka import Producer

team, name = sys.argv[1:]
login = dict(line.strip().split("=", 1) for line in open(f"{team}.properties"))
producer = Producer({**login, "bootstrap.servers": "127.0.0.1:9092", "transactional.id": name})
producer.init_transactions(60)
producer.begin_transaction()
producer.produce(f"{team}.orders", b"committed")
producer.commit_transaction(60)
"""
SETTINGS = """
listeners = "SASL_PLAINTEXT://127.0.0.1:9092"
group.initial.rebalance.delay.ms = 0
transaction.state.log.replication.factor = 1
transaction.state.log.num.partitions = 1
share.coordinator.state.topic.replication.factor = 1
share.coordinator.state.topic.num.partitions = 1
"""
ADMIN = """security.protocol=SASL_PLAINTEXT
sasl.mechanism=SCRAM-SHA-256
sasl.username=admin
sasl.password=of-admin
"""


def test_two_teams_use_everything_and_see_nothing_of_each_other(site):
    machine = site.machine(DESK)
    machine.save("transaction.py", TRANSACTION)
    machine.save("admin.properties", ADMIN)
    start_provider(machine)
    settings = block_of("operate/acls.md", "authorizer.class.name").text
    settings += block_of(PAGE, "groups.claim.name").replaced(OWN).text
    admin = "--add-scram 'SCRAM-SHA-256=[name=admin,password=of-admin]'"
    start(machine, ALONE + SETTINGS + settings, admin)
    machine.run("""
        export QUORATE_CLIENT_CONFIG=admin.properties QUORATE_BOOTSTRAP=127.0.0.1:9092
        export QUORATE_SCHEMA_REGISTRY=http://127.0.0.1:8081
    """)
    registry = machine.start("quorate registry serve")
    follow(block_of(PAGE, "quorate acl create"), machine)
    assert "no problems found" in machine.run("quorate security check")
    wait_for(lambda: "8081" in registry.output, SOON_S, "the registry")

    for team in ("payments", "search"):
        for text in ("sasl.mechanism=", "[topics.", "quorate apply"):
            printed = follow(block_of(PAGE, text).replaced(OWN | {"payments": team}), machine)
        assert '"n"' in printed
        machine.run(f"python transaction.py {team} {team}.ledger")
        assert "refund" in machine.run(f"quorate queue work {team}.jobs -e -- cat"), "the replay"

    for team, other in ("payments", "search"), ("search", "payments"):
        machine.run(f"export QUORATE_CLIENT_CONFIG={team}.properties")
        for noun in ("topic", "group", "txn", "queue", "delay", "schema"):
            listed = machine.run(f"quorate {noun} list")
            assert f"{team}." in listed and f"{other}." not in listed, listed
        for line in (
            f"quorate consume {other}.orders --until-end",
            f"echo x | quorate produce delay.{other}.orders",
            f"quorate queue dead-letters {other}.jobs",
            f"quorate group describe {other}.billing",
            f"quorate schema get {other}.orders-value",
            f"quorate topic create {other}.more",
            f"python transaction.py {team} {other}.ledger",
        ):
            refused = machine.type(line)
            assert refused.wait() != 0, line
            words = ("permission", "may not", "authoriz", "denied")
            assert any(word in refused.output.lower() for word in words), (line, refused.output)
    quotas = machine.run("QUORATE_CLIENT_CONFIG=admin.properties quorate quota list -o json")
    services = {"service-account-payments-app", "service-account-search-app"}
    assert services < {row["user"] for row in json.loads(quotas)}
