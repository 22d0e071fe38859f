"""The chart's pods from bootstrapping to the loss of all volumes, and its values."""

import http.client
import json
import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
import trustme
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from tests.containers.release import Release, control_plane
from tests.kits.live.waiting import wait_for
from tests.kits.programs.containers import PATIENCE_S, open_engine, wait_until_healthy

pytestmark = pytest.mark.soak

BOOTSTRAP = "quorate container bootstrap"
READ = "quorate consume words --until-end"
WORDS = "one\ntwo\n"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with control_plane(tmp_path_factory.mktemp("kubernetes")) as found:
        yield found


class Pods:
    """Those of one release, which run when the test says so."""

    def __init__(self, release, engine):
        self.release, self.engine, self.running = release, engine, {}

    def __getitem__(self, index):
        return self.running[index]

    def restart(self, *indices, wipe=False):
        for index in indices:
            if index in self.running:
                self.running[index].stop(9 if wipe or self[index].spec.command else 15)
            if wipe:
                self.engine.wipe(f"data-quorate-{index}")
        for index in indices:
            self.running[index] = self.engine.start(self.release.spec(index))

    def get(self, index, path):
        """0 if there is no response."""
        connection = http.client.HTTPConnection(self.engine.address(f"quorate-{index}"), 9644, 60)
        try:
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read().decode()
        except OSError:
            return 0, ""
        finally:
            connection.close()

    def wait_until_ready(self, *indices):
        for index in indices:
            wait_for(lambda at=index: self.get(at, "/readyz")[0] == 200, PATIENCE_S, "readiness")

    def directory(self, index):
        return json.loads(self.get(index, "/cluster")[1])["directory_id"]

    def is_formatted(self, index):
        return (self.engine.volume(f"data-quorate-{index}") / "meta.properties").exists()


@pytest.fixture
def pods(server, tmp_path):
    namespace = tmp_path.name.replace("_", "-")
    domain = f"quorate-headless.{namespace}.svc.cluster.local"
    hosts = [[f"quorate-{index}", f"quorate-{index}.{domain}", domain] for index in range(4)]
    with open_engine(tmp_path, hosts) as engine:
        found = Pods(Release(server, namespace), engine)
        found.domain = domain
        yield found


def found_and_write(pods):
    pods.restart(0, 1, 2)
    pods[0].wait_for_log(BOOTSTRAP)
    assert (pods.get(0, "/livez")[0], pods.get(0, "/readyz")[0]) == (200, 503)
    pods[0].run(BOOTSTRAP)
    pods.wait_until_ready(0, 1, 2)
    pods[0].run("quorate topic create words")
    pods[0].run("quorate produce words", WORDS)


def certificates(domain):
    """As cert-manager makes them for the chart's Certificate."""
    ca = trustme.CA()
    leaf = ca.issue_cert(f"*.{domain}")
    model = x509.load_pem_x509_certificate(leaf.cert_chain_pems[0].bytes())
    uris = [x509.UniformResourceIdentifier(f"quorate:node:{index}") for index in range(4)]
    names = x509.SubjectAlternativeName([x509.DNSName(f"*.{domain}"), *uris])
    validity = model.not_valid_before_utc, model.not_valid_after_utc
    builder = x509.CertificateBuilder(model.issuer, model.subject, model.public_key(), 1, *validity)
    for each in model.extensions:
        value = names if each.oid == names.oid else each.value
        builder = builder.add_extension(value, each.critical)
    key = serialization.load_pem_private_key(ca.private_key_pem.bytes(), None)
    own = builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)
    combined = leaf.private_key_pem.bytes() + own
    return {"tls-combined.pem": combined.decode(), "ca.crt": ca.cert_pem.bytes().decode()}


def test_secure_cluster_heals_grows_and_is_upgraded(pods):
    secret = {"metadata": {"name": "mine"}, "stringData": certificates(pods.domain)}
    pods.release.request("POST", "secrets", secret)
    values = {"tls": {"enabled": True, "existingSecret": "mine"}, "logins": {"enabled": True}}
    assert BOOTSTRAP in pods.release.apply(values)
    found_and_write(pods)
    assert pods[0].exec("quorate topic list -X sasl.password=other").returncode
    assert "quorate_ready 1" in pods.get(1, "/metrics")[1]

    for index in (0, 1):  # each has to be whole again, or the second loss is that of the majority
        former = pods.directory(index)
        pods.restart(index, wipe=True)
        pods.wait_until_ready(index)
        assert wait_until_healthy(pods[2])["voters"] == [0, 1, 2]
        assert pods.directory(index) != former
    assert pods[0].run(READ) == WORDS

    secrets = pods.release.secret("quorate")
    values |= {"replicas": 4, "settings": {"log.retention.ms": 6048000000, "num.partitions": 2}}
    assert BOOTSTRAP not in pods.release.apply(values)
    assert pods.release.secret("quorate") == secrets
    hook = pods.release.pod(0)["spec"]["containers"][0]["lifecycle"]["preStop"]["exec"]["command"]
    pods[0].stop(9)
    refused = pods[1].exec("quorate container can-stop")
    assert refused.returncode == 1 and "words-0" in refused.stdout
    pods.running[0] = pods.engine.start(pods.release.spec(0))
    for index in (3, 2, 1, 0):
        if index in pods.running:
            pods[index].run(" ".join(hook))
        pods.restart(index)
        pods.wait_until_ready(index)
    before = wait_until_healthy(pods[3])["partitions"]
    pods[3].run("quorate topic create more --replication-factor 4")
    status = wait_until_healthy(pods[3])
    assert (status["voters"], status["partitions"]) == ([0, 1, 2], before + 2)
    assert pods[3].run(READ) == WORDS

    pods.restart(0, 1, 2, wipe=True)
    refused = pods[0].exec(BOOTSTRAP)
    assert refused.returncode == 5 and "exists on broker 3" in refused.stderr


def test_lost_volumes_found_no_second_cluster(pods):
    pods.release.apply({})
    found_and_write(pods)
    cluster = wait_until_healthy(pods[2])["cluster_id"]

    pods[0].stop(9)
    pods[1].stop(9)
    wait_for(lambda: pods.get(2, "/readyz")[0] == 503, PATIENCE_S, "the loss of the controller")
    pods.restart(0, 1, wipe=True)
    for index in (0, 1):
        pods[index].wait_for_log("recover from a survivor")
    assert pods[0].exec(BOOTSTRAP).returncode == 5
    assert not pods.is_formatted(0) and not pods.is_formatted(1)

    pods.release.apply({"maintenance": True})
    pods.restart(2)
    pods[2].run(
        "quorate cluster recover --data-dir /var/lib/quorate --metadata --all-partitions-of words "
        "--force-unclean-recovery"
    )
    pods.release.apply({})
    pods.restart(2)
    pods.wait_until_ready(0, 1, 2)
    for index in (0, 1):
        pods[2].run(f"quorate broker re-replicate {index}")
    assert wait_until_healthy(pods[2])["cluster_id"] == cluster
    assert pods[0].run(READ) == WORDS

    pods.release.apply({"podLabels": {"a": "b"}})
    pods.restart(0, 1, 2, wipe=True)
    for index in range(3):
        pods[index].wait_for_log("no broker of a cluster responds")
    assert not any(map(pods.is_formatted, range(3)))


def test_the_server_accepts_the_optional_objects(server):
    release = Release(server, "options")
    release.apply(
        {
            "external": {"enabled": True, "domain": "kafka.example", "unsafeNoLogins": True},
            "networkPolicy": {"enabled": True, "clientsFrom": [{"podSelector": {}}]},
            "antiAffinity": "preferred",
            "persistence": {"storageClass": "fast", "size": "1Ti"},
            "tolerations": [{"key": "brokers", "operator": "Exists"}],
            "extraEnv": [{"name": "QUORATE_BROKER_RACK", "value": "a"}],
            "podAnnotations": {"a": "b"},
        }
    )
    advertised = release.spec(2).environment["QUORATE_ADVERTISED_LISTENERS"]
    assert advertised.endswith(",EXTERNAL://quorate-2.kafka.example:9094")
    assert release.request("GET", "services/quorate-2-external")
    assert release.request("GET", "services/quorate-headless")["spec"]["publishNotReadyAddresses"]
    budget = release.request("GET", "poddisruptionbudgets/quorate", group="apis/policy/v1")
    labels = release.pod(0)["metadata"]["labels"]
    assert budget["spec"]["selector"]["matchLabels"].items() <= labels.items()
    claim = release.request("GET", "persistentvolumeclaims/data-quorate-0")
    assert claim["spec"]["storageClassName"] == "fast"

    operators = {"tls": {"enabled": True, "issuerRef": {"name": "ca"}}}
    rendered = release.helm("template", operators | {"metrics": {"podMonitor": {"enabled": True}}})
    assert "quorate:node:2" in rendered.stdout and "kind: PodMonitor" in rendered.stdout

    for values, reason in (
        ({"replica": 3}, "replica"),
        ({"voters": 2}, "voters"),
        ({"tls": {"enabled": True}}, "tls.existingSecret"),
        ({"settings": {"node.id": 1}}, "set by the chart"),
        ({"image": {"tag": "1"}}, "image.repository"),
    ):
        done = release.helm("template", values)
        assert done.returncode and reason in done.stderr


def test_logins_and_tls_are_not_dropped_by_omission(server):
    release = Release(server, "omission")
    logins, tls = {"logins": {"enabled": True}}, {"tls": {"enabled": True, "existingSecret": "a"}}

    def refusal(values):
        done = release.helm("upgrade", values, "--install")
        assert done.returncode
        return done.stderr

    release.apply(logins | tls | {"settings": {"ssl.client.auth": "required"}})
    token = release.secret("quorate")["admin-token"]
    assert "logins.enabled=false" in refusal(tls)
    assert "tls.enabled=false" in refusal(logins)
    assert "ssl.client.auth" in refusal(logins | tls)
    assert release.helm("upgrade", {"replicas": 4}, "--reuse-values").returncode == 0
    release.uninstall()
    assert "logins.enabled=false" in refusal({})
    assert "=PLAINTEXT" in release.apply({"logins": {"enabled": False}, "tls": {"enabled": False}})
    release.apply({})
    assert release.secret("quorate")["admin-token"] == token


def test_the_rack_is_the_zone_of_the_node(server, tmp_path):
    for name, labels in (("east", {"topology.kubernetes.io/zone": "eu-1a"}), ("bare", {})):
        server.request("POST", "/api/v1/nodes", {"metadata": {"name": name, "labels": labels}})
    release = Release(server, "racks")
    values = {"rack": {"enabled": True}, "metrics": {"dashboards": {"enabled": True}}}
    release.apply(values)
    dashboards = release.request("GET", "configmaps/quorate-dashboards")["data"]
    assert json.loads(dashboards["quorate-topics.json"])["uid"] == "quorate-topics"
    pod = release.pod(0)["spec"]
    (init,), (broker,) = pod["initContainers"], pod["containers"]
    assert "account" not in [mount["name"] for mount in broker["volumeMounts"]]
    for folder in ("settings", "pod", "account"):
        (tmp_path / folder).mkdir()
    settings = release.request("GET", "configmaps/quorate")["data"]["broker.toml"]
    (tmp_path / "settings/broker.toml").write_text(settings)
    (tmp_path / "account/ca.crt").write_text(server.ca.read_text())
    tokens = f"serviceaccounts/{pod['serviceAccountName']}/token"
    token = release.request("POST", tokens, {"spec": {}})["status"]["token"]
    (tmp_path / "account/token").write_text(token)

    def run_init(node):
        *shell, script = init["command"]
        script = script.replace("/etc/quorate", str(tmp_path))
        script = script.replace(" >> ", f" --account {tmp_path}/account >> ")
        variables = {each["name"]: each.get("value", node) for each in init["env"]} | {
            "KUBERNETES_SERVICE_HOST": "127.0.0.1",
            "KUBERNETES_SERVICE_PORT": server.url.rpartition(":")[2],
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        }
        options = {"capture_output": True, "text": True, "timeout": PATIENCE_S}
        return subprocess.run([*shell, script], env=os.environ | variables, check=False, **options)

    assert "has no label" in run_init("bare").stderr
    assert "404" in run_init("missing").stderr
    assert run_init("east").returncode == 0
    (config,) = [each["value"] for each in broker["env"] if each["name"] == "QUORATE_CONFIG"]
    written = Path(config.replace("/etc/quorate", str(tmp_path))).read_text()
    assert tomllib.loads(written) == tomllib.loads(settings) | {"broker.rack": "eu-1a"}
    release.apply({"rack": {"enabled": True, "createRole": False}})
    wait_for(lambda: "may not get node" in run_init("east").stderr, PATIENCE_S, "the refusal")
