"""Follows the recipe for teams. Only the clients' secrets are filled in."""

import json
import shutil
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from ssl import PEM_cert_to_DER_cert
from tempfile import TemporaryDirectory

import trustme

from jepsen.links import namespaces
from jepsen.systems.kafka_jars import MissingTool
from tests.interop.keycloak import server
from tests.interop.results import PASSED, Result, result_of
from tests.kits.live.cluster import ROOT
from tests.kits.live.waiting import wait_for
from tests.kits.pages import lone_broker
from tests.kits.pages.machines import Machine, open_site
from tests.kits.pages.reader import SOON_S, Reader, block_of, follow

PREFIX = "Keycloak:"
PAGE = "operate/teams.md"
CONSOLE_HOST = "console.example.com"
SECURE_BROKER = """
listeners = "SASL_SSL://broker1.example:9093"
ssl.keystore.location = "1.pem"
group.initial.rebalance.delay.ms = 0
transaction.state.log.replication.factor = 1
transaction.state.log.num.partitions = 1
share.coordinator.state.topic.replication.factor = 1
share.coordinator.state.topic.num.partitions = 1
"""
ADMIN = """security.protocol=SASL_SSL
ssl.ca.location=ca.pem
sasl.mechanism=SCRAM-SHA-256
sasl.username=admin
sasl.password=of-admin
"""
AS_ADMIN = "QUORATE_CLIENT_CONFIG=admin.properties"


def install() -> None:
    """Raises MissingTool."""
    if reason := namespaces.missing():
        raise MissingTool(reason)
    if not (shutil.which("chromium") and shutil.which("chromedriver")):
        raise MissingTool("install Debian's chromium and chromium-driver")
    server.install()


class Company:
    """One machine has Keycloak, a broker, the registry, the console and the browser."""

    def __init__(self, machine: Machine) -> None:
        self.machine, self.page = machine, Reader(PAGE, machine)
        # The brokers' CA is another one, so that it cannot stand in for the provider's.
        own, providers = trustme.CA(), trustme.CA()
        own.cert_pem.write_to_path(machine.home / "ca.pem")
        for file, host in (("1.pem", "broker1.example"), ("console.pem", CONSOLE_HOST)):
            own.issue_cert(host).private_key_and_cert_chain_pem.write_to_path(machine.home / file)
        machine.run(f"echo 127.0.0.1 {server.HOST} {CONSOLE_HOST} >> /etc/hosts")
        self._trust_in_chromium(own, providers)
        server.start(machine, providers)

    def _trust_in_chromium(self, *authorities: trustme.CA) -> None:
        encoded = [PEM_cert_to_DER_cert(each.cert_pem.bytes().decode()) for each in authorities]
        policy = {"CACertificates": [b64encode(each).decode() for each in encoded]}
        self.machine.run("mkdir -p /etc/chromium/policies/managed")
        self.machine.save("/etc/chromium/policies/managed/company.json", json.dumps(policy))

    def secrets(self) -> dict[str, str]:
        """Of the realm's clients, by their ids."""
        clients = self.machine.run("kcadm.sh get clients -r company --fields clientId,secret")
        return {each["clientId"]: each.get("secret", "") for each in json.loads(clients)}

    def throttled_ms(self, team: str) -> int:
        """For how long quotas have paused the team's service."""
        listed = self.machine.run(f"{AS_ADMIN} quorate client list --output json")
        own = [row for row in json.loads(listed) if row["user"] == f"service-account-{team}-app"]
        assert own, listed
        return sum(row["throttled_ms"] for row in own)

    def produce(self, team: str, kilobytes: int) -> None:
        self.machine.run(
            f"yes {'x' * 999} | head -n {kilobytes} | QUORATE_CLIENT_CONFIG={team}.properties "
            f"quorate produce {team}.orders -X compression.type=none"
        )


def teams_work(company: Company) -> Result:
    """Steps 1 to 4, and step 4 again for the second team."""
    machine, page = company.machine, company.page
    page.follow("client-scopes")
    page.take("groups.claim.name")
    settings = block_of("operate/acls.md", "authorizer.class.name").text
    settings += block_of(PAGE, "groups.claim.name").text
    admin = "--add-scram 'SCRAM-SHA-256=[name=admin,password=of-admin]'"
    broker = lone_broker.start(machine, lone_broker.ALONE + SECURE_BROKER + settings, admin)
    wait_for(lambda: "keys of OAUTHBEARER fetched" in broker.output, SOON_S, "Keycloak's keys")
    machine.save("admin.properties", ADMIN)
    machine.run(f"""
        export {AS_ADMIN} QUORATE_BOOTSTRAP=broker1.example:9093
        export QUORATE_SCHEMA_REGISTRY=http://127.0.0.1:8081
    """)
    registry = machine.start("quorate registry serve")
    page.follow("quorate acl create")
    wait_for(lambda: "8081" in registry.output, SOON_S, "the registry")

    secrets = company.secrets()
    page.own = {"secret=...": f"secret={secrets['payments-app']}"}
    listed = page.follow("quorate apply")
    assert "payments.orders" in listed, listed
    own = {"payments": "search", "secret=...": f"secret={secrets['search-app']}"}
    for text in ("sasl.mechanism=", "[topics.", "quorate apply"):
        listed = follow(block_of(PAGE, text).replaced(own), machine)
    assert "search.orders" in listed and "payments." not in listed, listed
    return Result(PASSED, "")


def quotas_apply(company: Company) -> Result:
    """One service may exceed the default quota, and the other is slowed once its own is lower."""
    company.produce("payments", 15_000)
    assert company.throttled_ms("payments") == company.throttled_ms("search") == 0
    lower = "--user service-account-search-app producer_byte_rate=10KB/s"
    company.machine.run(f"{AS_ADMIN} quorate quota set {lower}")
    company.produce("search", 150)
    assert company.throttled_ms("search") > 0
    return Result(PASSED, "")


def people_use_the_console(company: Company) -> Result:
    """Step 5."""
    machine, page = company.machine, company.page
    page.follow("clientId=console")
    machine.save("secret.txt", secret := company.secrets()["console"])
    machine.run("unset QUORATE_CLIENT_CONFIG")
    (console,) = page.start("quorate console")
    page.finish()
    wait_for(lambda: "Ctrl-C" in console.output or not console.runs, SOON_S, "the console")
    people = machine.start(f"cd {ROOT}; python -m tests.interop.keycloak.people ~/browser")
    assert people.wait() == 0, console.output + people.output
    for unwanted in ("Traceback", "warning", "eyJ", secret):
        assert unwanted not in console.output, console.output
    return Result(PASSED, "")


STEPS = {
    "two teams follow the recipe": teams_work,
    "each team's quota applies": quotas_apply,
    "two users sign in and out of the console": people_use_the_console,
}


def run() -> Iterator[tuple[str, list[Result]]]:
    """Each step, and what became of it."""
    with TemporaryDirectory(prefix="quorate-interop-") as name, open_site(Path(name)) as site:
        company = Company(site.machine(1))
        for title, step in STEPS.items():
            yield f"{PREFIX} {title}", [result_of(step, company)]
