"""Long-running programs outlive their sessions, certificates and passwords, and their broker."""

import json
import re
import socket
import subprocess
import sys
import time
from base64 import b64encode
from collections import Counter
from contextlib import ExitStack, closing, suppress
from functools import cached_property
from http.client import HTTPConnection
from pathlib import Path

import pytest
import trustme
from joserfc import jwt
from joserfc.jwk import ECKey

from cli.exits import ExitCode
from partitions.clients.kafka import Address, Client, ClientError, TopicPartition, records, topics
from partitions.clients.kafka.security import Security
from partitions.clients.kafka.security.authentication import Bearer
from partitions.clients.kafka.security.refusals import SCRAM_PAUSE_MAX_S
from partitions.clients.kafka.sockets import Sockets, run
from partitions.clients.tools.admin.queues.lookup import find_queue
from partitions.clients.tools.admin.queues.progress import offsets
from partitions.clients.tools.security.users import set_password
from partitions.protocol.records import Record, build_batch, iter_records, split_batches
from raftlog import free_ports
from tests.kits.live.cluster import ROOT, STOP_S
from tests.kits.live.command import command
from tests.kits.live.sasl_broker import sasl_broker
from tests.kits.live.waiting import wait_for

pytestmark = pytest.mark.live

PATIENCE_S = 90.0
SESSION_S = 4
MECHANISM = "SCRAM-SHA-256"
OWN = ("backup", "mirror", "worker", "registry")
"""These programs use our client, and log in as the user of their name."""
CONSUMERS = ("consumer", "member", "committer")
SERVER_CA = trustme.CA()


def address(text: str) -> Address:
    host, port = text.split(":")
    return Address(host, int(port))


class Site:
    """Two brokers, and the programs. Each client's certificate is from a CA of its own age, so that
    a broker that restarts with the newest CA refuses all earlier ones."""

    def __init__(self, root: Path, stack: ExitStack) -> None:
        self.root, self._stack = root, stack
        self.programs: dict[str, subprocess.Popen] = {}
        self.sent: list[str] = []
        self.passwords: dict[str, str] = {}
        self.cookie = ""
        self.ports = dict(zip(("registry", "console"), free_ports.pick(2), strict=True))
        SERVER_CA.cert_pem.write_to_path(root / "ca.pem")
        own = SERVER_CA.issue_cert("127.0.0.1").private_key_and_cert_chain_pem
        own.write_to_path(root / "broker.pem")
        self._authorities = [trustme.CA() for _ in range(5)]
        self.renew_certificate()
        self.trust_only_from_now_on()
        self.source = self._broker("source")

    @cached_property
    def target(self):
        return self._broker("target")

    def _broker(self, name):
        (self.root / name).mkdir()
        internal = ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")
        settings = (
            "listener.security.protocol.map=CLOSED:SASL_SSL,OPEN:PLAINTEXT",
            f"ssl.keystore.location={self.root / 'broker.pem'}",
            f"ssl.truststore.location={self.root / 'clients.pem'}",
            "listener.name.closed.ssl.client.auth=required",
            f"sasl.enabled.mechanisms={MECHANISM}",
            f"connections.max.reauth.ms={SESSION_S * 1000}",
            "group.initial.rebalance.delay.ms=0",
            *[
                f"{each}.{what}=1"
                for each in internal
                for what in ("num.partitions", "replication.factor")
            ],
        )
        return self._stack.enter_context(sasl_broker(self.root / name, *settings, cluster_id=name))

    def ask(self, broker, operation, *arguments):
        with closing(Client(Sockets("test"), [address(broker.open)])) as client:
            return run(operation(client, *arguments))

    def write(self, name: str, content: bytes) -> None:
        (self.root / "draft").write_bytes(content)
        (self.root / "draft").rename(self.root / name)

    def renew_certificate(self) -> None:
        self._authority = self._authorities.pop()
        issued = self._authority.issue_cert("client.example")
        self.write("client.pem", issued.private_key_and_cert_chain_pem.bytes())

    def trust_only_from_now_on(self) -> None:
        trusted = [self._authority, *self._authorities]
        self.write("clients.pem", b"".join(each.cert_pem.bytes() for each in trusted))

    def tell_brokers(self, user: str, password: str) -> None:
        self.passwords[user] = password
        for broker in (self.source, self.target) if user == "mirror" else (self.source,):
            self.ask(broker, set_password, user, {MECHANISM: 4096}, password)

    def tell_program(self, user: str, password: str) -> None:
        settings = {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": MECHANISM,
            "sasl.username": user,
            "sasl.password": password,
            "ssl.ca.location": self.root / "ca.pem",
            "ssl.certificate.location": self.root / "client.pem",
        }
        text = "".join(f"{name}={value}\n" for name, value in settings.items())
        self.write(f"{user}.properties", text.encode())

    def start(self, name: str, *arguments: str, broker=None) -> None:
        self.tell_brokers(name, "first")
        self.tell_program(name, "first")
        to = [
            "-b",
            (broker or self.source).closed,
            "--client-config",
            f"{self.root}/{name}.properties",
        ]
        at = arguments.index("--") if "--" in arguments else len(arguments)
        line = [sys.executable, "-m", "cli.main", *arguments[:at], *to, *arguments[at:]]
        with (
            (self.root / f"{name}.out").open("w") as out,
            (self.root / f"{name}.err").open("w") as err,
        ):
            process = subprocess.Popen(
                line, cwd=ROOT, stdin=subprocess.PIPE, stdout=out, stderr=err
            )
        self.programs[name] = self._stack.enter_context(process)
        self._stack.callback(process.kill)

    def said(self, name: str, stream: str = "err") -> str:
        return (self.root / f"{name}.{stream}").read_text()

    def until(self, what: str, holds) -> None:
        def look():
            for name, process in self.programs.items():
                assert process.poll() is None, f"{name} has ended: {self.said(name)}"
            return holds()

        try:
            wait_for(look, PATIENCE_S, what, poll_s=0.2)
        except AssertionError as error:
            error.add_note("\n".join(f"{name}:\n{self.said(name)}" for name in self.programs))
            raise

    def http(self, server: str, method: str, path: str, body=None, **headers):
        """Return the response's status and body, and keep its cookie."""
        with closing(HTTPConnection("127.0.0.1", self.ports[server], timeout=PATIENCE_S)) as web:
            try:
                web.request(
                    method, path, body, {k.replace("_", "-"): v for k, v in headers.items()}
                )
                response = web.getresponse()
            except ConnectionError:
                return 0, ""
            self.cookie = response.getheader("set-cookie", self.cookie).partition(";")[0]
            return response.status, response.read().decode()

    def registry(self, method: str, path: str, body=None):
        basic = f"Basic {b64encode(b'application:first').decode()}"
        kind = "application/json"
        return self.http("registry", method, path, body, authorization=basic, content_type=kind)

    def log_in(self) -> bool:
        token = re.search('name="token" value="([^"]*)"', self.http("console", "GET", "/login")[1])
        form = f"token={token and token[1]}&name=console&password={self.passwords['console']}"
        kind = "application/x-www-form-urlencoded"
        return self.http("console", "POST", "/login", form, content_type=kind)[0] == 303

    def topics_page(self):
        return self.http("console", "GET", "/topics?format=json", cookie=self.cookie)

    def values(self, broker, topic: str) -> list[str]:
        try:
            found = self.ask(broker, records.fetch, TopicPartition(topic, 0), 0)
        except ClientError:
            return []
        batches = split_batches(found.records or b"")
        return [bytes(each.value).decode() for _, batch in batches for each in iter_records(batch)]

    def refusals(self, user: str) -> Counter[str]:
        """Count the user's failed logins in the log of each broker."""
        return Counter(
            broker.closed
            for broker in (self.source, self.target)
            for line in broker.log.read_text().splitlines()
            if "login failed" in line and f"User:{user}" in line
        )

    def all_handle(self, value: str) -> None:
        """Give each program something new to do, and wait until it has done that, and only once."""
        self.sent.append(value)
        batch = bytes(
            build_batch([Record(value=value.encode())], base_timestamp=int(time.time() * 1000))
        )
        for topic in ("orders", "jobs"):
            self.ask(self.source, records.produce, TopicPartition(topic, 0), batch)
        self.ask(self.source, topics.create, f"topic-{value}", 1, 1)
        schema = json.dumps(
            {"schema": json.dumps({"type": "fixed", "name": "f", "size": len(self.sent)})}
        )
        path = f"/subjects/{value}/versions"
        self.until("the registry", lambda: self.registry("POST", path, schema)[0] == 200)
        assert json.loads(self.registry("GET", "/subjects")[1]) == sorted(self.sent)
        self.until("the console", lambda: f"topic-{value}" in self.topics_page()[1])
        self.until("the mirror", lambda: value in self.values(self.target, "orders"))
        assert self.values(self.target, "orders") == self.sent
        for name in ("worker", *CONSUMERS):
            self.until(name, lambda name=name: value in self.said(name, "out").split())
            assert self.said(name, "out").split() == self.sent, name
        # A broker that ends the worker's connection before the acknowledgement delivers again.
        self.until("the acknowledgement", lambda: not self.ask(self.source, _unacknowledged))
        points = self.said("backup", "out").count("\n")
        self.until("the backup", lambda: self.said("backup", "out").count("\n") >= points + 2)


async def _unacknowledged(client: Client) -> bool:
    return any(e.lag for e in (await offsets(client, await find_queue(client, "jobs"))).values())


@pytest.fixture
def site(tmp_path: Path):
    with ExitStack() as stack:
        made = Site(tmp_path, stack)
        made.ask(made.source, topics.create, "orders", 1, 1)
        assert command(made.source.open, "queue", "create", "jobs", "--partitions", "1").code == 0
        made.tell_brokers("application", "first")
        made.start(
            "backup", "backup", "create", f"{tmp_path}/backup", "--follow", "--max-lag", "3s"
        )
        source = ("--from", made.source.closed, "--from-config", f"{tmp_path}/mirror.properties")
        made.start("mirror", "mirror", "run", "--topic", "orders", *source, broker=made.target)
        job = f'read job; [ "$job" != long ] || sleep {SESSION_S + 1}; echo "$job"'
        made.start("worker", "queue", "work", "jobs", "--", "sh", "-c", job)
        made.start(
            "registry", "registry", "serve", "--listen", f"127.0.0.1:{made.ports['registry']}"
        )
        made.start("console", "console", "--listen", f"127.0.0.1:{made.ports['console']}")
        made.start("consumer", "consume", "orders")
        made.start("member", "consume", "orders", "--group", "readers", "--no-commit")
        made.start("committer", "consume", "orders", "-g", "new", "-X", "group.protocol=consumer")
        made.until("the console's login", made.log_in)
        yield made


def names_failed_login(site: Site, program: str) -> bool:
    """Our own client names the broker at this place, and librdkafka in its reason."""
    return bool(re.search(r"the login (at \S+ )?has failed", site.said(program)))


def change_passwords(site: Site, password: str, *, files_first: bool) -> None:
    """Let each program have its password refused, before it gets one that works."""

    def counts(text: str) -> dict[str, int]:
        return {user: site.said(user).count(text) for user in OWN}

    told, failed = counts("the login at"), counts("no recovery point")["backup"]
    refused = {user: site.refusals(user) for user in OWN}
    began_s = time.monotonic()
    steps = [site.tell_brokers, site.tell_program]
    first, second = steps[::-1] if files_first else steps
    for user in OWN:
        first(user, password)
    site.until(
        "the refusals to be logged",
        lambda: all(count > told[user] for user, count in counts("the login at").items()),
    )
    if not files_first:
        site.until("a failed cycle", lambda: counts("no recovery point")["backup"] > failed)
    # librdkafka retries so often that it reaches the audit log's rate limit, so it comes last.
    for user in CONSUMERS:
        first(user, password)
    if files_first:
        site.all_handle(f"before-{password}")
    else:
        site.until("consume", lambda: all(names_failed_login(site, c) for c in CONSUMERS))
    # The broker closes the connections of the old password, and so may swallow one refusal.
    # The mirror may have tried only one of its two brokers so far.
    for user in OWN:
        by_broker = site.refusals(user) - refused[user]
        # Without a previous password that works, each pause is twice as long as the last.
        retries = 0 if files_first else 4 + (time.monotonic() - began_s) / SCRAM_PAUSE_MAX_S
        assert by_broker and max(by_broker.values()) <= 2 + retries, (user, by_broker)
    for user in (*OWN, *CONSUMERS):
        second(user, password)
    site.tell_brokers("console", password)
    site.until("the console's user to be logged out", lambda: site.topics_page()[0] == 401)
    assert site.log_in()


def renew_and_restart(site: Site) -> None:
    site.renew_certificate()
    site.trust_only_from_now_on()
    site.source.restart()


@pytest.mark.parametrize("rounds", [1, pytest.param(3, marks=pytest.mark.soak)])
def test_programs_lose_and_repeat_nothing(site: Site, rounds: int) -> None:
    site.all_handle("long")
    for number in range(rounds):
        change_passwords(site, f"password-{number}", files_first=number == 1)
        site.all_handle(f"changed-{number}")
        renew_and_restart(site)
        if number:
            site.target.restart()
        site.all_handle(f"renewed-{number}")
    for name in ("mirror", "backup", "worker"):
        site.programs[name].terminate()
        assert site.programs[name].wait(STOP_S) == 0, site.said(name)
    assert f"{len(site.sent)} accepted, 0 rejected, 0 failed" in site.said("worker")
    assert "delivered again" not in site.said("worker")
    restore = ("backup", "restore", str(site.root / "backup"), "--topic", "orders=restored")
    assert (done := command(site.target.open, *restore, "--allow-unprotected")).code == 0, done
    assert site.values(site.target, "restored") == site.sent


@pytest.mark.soak
@pytest.mark.parametrize("refused", ["password", "certificate"])
def test_produce_and_consume_name_a_refused_login(tmp_path: Path, refused: str) -> None:
    with ExitStack() as stack:
        site = Site(tmp_path, stack)
        site.ask(site.source, topics.create, "orders", 1, 1)
        site.start("producer", "produce", "orders", "--delivery-timeout", "5s")
        site.start("consumer", "consume", "orders")
        producer = site.programs["producer"]
        producer.stdin.write(b"before\n")
        producer.stdin.flush()
        site.until("the record", lambda: "before" in site.said("consumer", "out"))
        if refused == "password":
            for user in site.programs:
                site.tell_brokers(user, "another")
        else:
            site.write("clients.pem", trustme.CA().cert_pem.bytes())
            site.source.restart()
        site.until("the refusals", lambda: all(names_failed_login(site, p) for p in site.programs))
        producer.communicate(b"after\n", PATIENCE_S)
        said = site.said("producer")
        assert producer.returncode == ExitCode.FAILED, said
        assert "not acknowledged; the login has failed" in said and "replicas" not in said


def test_an_identity_provider_with_a_new_key_or_without_tokens(tmp_path: Path) -> None:
    def publish(key: ECKey) -> None:
        (tmp_path / "draft").write_text(json.dumps({"keys": [key.as_dict(private=False)]}))
        (tmp_path / "draft").rename(tmp_path / "keys")

    def is_accepted_at_once() -> bool:
        key = ECKey.generate_key(auto_kid=True)
        publish(key)
        claims = {"sub": "ann", "iss": "tests", "aud": "kafka", "exp": 4_000_000_000}
        token = jwt.encode({"alg": "ES256", "kid": key.kid}, claims, key)
        network = Sockets("test", Security(None, Bearer(lambda: token, {})))
        with suppress(ClientError), closing(Client(network, [address(broker.closed)])) as client:
            return bool(run(client.brokers()))
        return False

    publish(ECKey.generate_key(auto_kid=True))
    oauth = "sasl.oauthbearer"
    settings = (
        "sasl.enabled.mechanisms=OAUTHBEARER",
        f"{oauth}.jwks.endpoint.url=file://{tmp_path / 'keys'}",
        f"{oauth}.jwks.endpoint.retry.backoff.ms=1",
        f"{oauth}.jwks.endpoint.retry.backoff.max.ms=1",
        f"{oauth}.expected.issuer=tests",
        f"{oauth}.expected.audience=kafka",
    )
    with sasl_broker(tmp_path, *settings) as broker, socket.socket() as deaf:
        # Each attempt has a key that the broker has never seen.
        wait_for(is_accepted_at_once, PATIENCE_S, "a new key to be accepted", poll_s=0.2)
        deaf.bind(("127.0.0.1", 0))
        given = (
            *("security.protocol=SASL_PLAINTEXT", "sasl.mechanism=OAUTHBEARER"),
            *(f"{oauth}.method=oidc", f"{oauth}.client.id=ann", f"{oauth}.client.secret=s"),
            f"{oauth}.token.endpoint.url=http://127.0.0.1:{deaf.getsockname()[1]}",
        )
        options = [word for each in given for word in ("-X", each)]
        done = command(broker.closed, "consume", "t", "--timeout", "3", *options, no_proxy="*")
        assert "cannot log in" in done.err and "token" in done.err, done
