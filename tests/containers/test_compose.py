"""The compose files, and variables as Kafka's users write them."""

import json
import os
import shlex
import subprocess

import pytest
import trustme

from jepsen.systems.kafka_jars import MissingTool
from tests.kits.programs import conda
from tests.kits.programs.containers import (
    PACKAGING,
    Spec,
    instruction,
    open_engine,
    wait_until_healthy,
)

pytestmark = pytest.mark.soak

BOOTSTRAP = "quorate container bootstrap"
WORDS = "one\ntwo\n"


def services(file):
    try:
        compose = conda.program("docker-compose")
    except MissingTool as missing:
        pytest.skip(str(missing))
    command = [compose, "-f", PACKAGING / "compose" / file, "config", "--format", "json"]
    text = subprocess.check_output(command, env={**os.environ, "QUORATE_PEER_SECRET": "a" * 32})
    found = json.loads(text)["services"].values()
    assert all(each["read_only"] and each["tmpfs"] == ["/tmp"] for each in found)
    return [
        Spec(
            each["hostname"],
            each["environment"],
            {volume["target"]: volume["source"] for volume in each["volumes"]},
        )
        for each in found
    ]


@pytest.mark.parametrize("file", ["one.yaml", "three.yaml"])
def test_a_compose_file_is_bootstrapped_once_and_keeps_its_records(file, tmp_path):
    specs = services(file)
    check = shlex.join(json.loads(instruction("HEALTHCHECK").partition(" CMD ")[2]))
    with open_engine(tmp_path, [[spec.name] for spec in specs]) as engine:
        brokers = [engine.start(spec) for spec in specs]
        brokers[0].wait_for_log(BOOTSTRAP)
        assert brokers[0].exec(check).returncode == 1
        assert brokers[0].run("id -u") == "1000\n"
        assert "Read-only" in brokers[0].exec("touch /etc/file").stderr
        brokers[-1].run(BOOTSTRAP)
        brokers[0].run("quorate topic create words")
        brokers[0].run("quorate produce words", WORDS)
        brokers[0].run(check)
        assert [each.stop() for each in brokers] == [0] * len(specs)

        brokers = [engine.start(spec) for spec in specs]
        assert len(wait_until_healthy(brokers[0])["voters"]) == len(specs)
        assert brokers[0].run("quorate consume words --until-end --group readers") == WORDS
        assert brokers[0].exec(BOOTSTRAP).returncode == 5

        for each in brokers:
            each.stop()
            engine.wipe(*each.spec.volumes.values())
        brokers = [engine.start(spec) for spec in specs]
        for each in brokers:
            each.wait_for_log("no broker of a cluster responds")
        assert [each.stop() for each in brokers] == [0] * len(specs)
        assert not list(tmp_path.glob("volumes/*/meta.properties"))


def test_two_controllers_and_a_broker_with_the_variables_of_kafka(tmp_path):
    def spec(node):
        controller = ",CONTROLLER://:29093" if node < 3 else ""
        variables = {
            "CLUSTER_ID": "c2Vjb25kLWNsdXN0ZXItaWQ",
            "KAFKA_NODE_ID": str(node),
            "KAFKA_PROCESS_ROLES": "broker,controller" if controller else "broker",
            "KAFKA_LISTENERS": f"PLAINTEXT://:9092{controller}",
            "KAFKA_ADVERTISED_LISTENERS": f"PLAINTEXT://kafka-{node}:9092",
            "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
            "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@kafka-1:29093,2@kafka-2:29093",
            "KAFKA_NUM_PARTITIONS": "4",
            "KAFKA_HEAP_OPTS": "-Xmx1G",
            "KAFKA_JMX_PORT": "9101",
        }
        return Spec(f"kafka-{node}", variables, {"/var/lib/kafka/data": f"data{node}"})

    with open_engine(tmp_path, [[f"kafka-{node}"] for node in (1, 2, 3)]) as engine:
        first, third = engine.start(spec(1)), engine.start(spec(3))
        early = first.exec(f"{BOOTSTRAP} --wait 0")
        assert early.returncode == 4 and "kafka-2" in early.stderr
        engine.start(spec(2))
        first.run(BOOTSTRAP)
        third.wait_for_log("serving clients")
        status = wait_until_healthy(third)
        assert (status["cluster_id"], status["voters"]) == ("c2Vjb25kLWNsdXN0ZXItaWQ", [1, 2])
        third.run("quorate topic create words --replication-factor 3")
        assert wait_until_healthy(third)["partitions"] == 4
        (warning,) = [line for line in first.log.splitlines() if "KAFKA_" in line]
        assert "KAFKA_HEAP_OPTS, KAFKA_JMX_PORT" in warning


def test_a_single_broker_with_authentication_and_workers_bootstraps_itself_if_told_to(tmp_path):
    variables = {
        "QUORATE_FOUND_IF_EMPTY": "true",
        "KAFKA_CFG_NODE_ID": "0",
        "KAFKA_CFG_LISTENERS": "CLIENT://:9092,CONTROLLER://:9098",
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CLIENT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "KAFKA_CFG_INTER_BROKER_LISTENER_NAME": "CLIENT",
        "KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@kafka:9098",
        "KAFKA_CLIENT_USERS": "alice",
        "KAFKA_CLIENT_PASSWORDS": "word",
        "QUORATE_BROKER_WORKERS": "2",
    }
    listing = "quorate topic list -X security.protocol=SASL_PLAINTEXT -X sasl.username=alice"
    with open_engine(tmp_path, [["kafka"]]) as engine:
        broker = engine.start(Spec("kafka", variables, {"/bitnami/kafka": "data"}))
        broker.wait_for_log("serving clients")
        for mechanism in ("PLAIN", "SCRAM-SHA-512"):
            broker.run(f"{listing} -X sasl.mechanism={mechanism} -X sasl.password=word")
        assert broker.exec(f"{listing} -X sasl.mechanism=PLAIN -X sasl.password=other").returncode
        assert broker.stop() == 0
        assert (engine.volume("data") / "data/worker-1/meta.properties").exists()

        refused = variables | {"KAFKA_CFG_AUTHORIZER_CLASS_NAME": "io.example.Authorizer"}
        broker = engine.start(Spec("kafka", refused, {"/bitnami/kafka": "data"}))
        assert broker.wait() == 2 and "KAFKA_CFG_AUTHORIZER_CLASS_NAME" in broker.log


@pytest.mark.live
@pytest.mark.guard
def test_stores_that_are_named_as_files_serve_clients_and_the_admin_port(tmp_path):
    ca = trustme.CA()
    files = {
        "/etc/kafka/secrets/own.pem": ca.issue_cert("kafka").private_key_and_cert_chain_pem,
        "/etc/kafka/secrets/ca.pem": ca.cert_pem,
    }
    variables = {
        "KAFKA_ADVERTISED_LISTENERS": "SSL://kafka:9093",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "SSL:SSL,ADMIN:SSL",
        "KAFKA_SECURITY_INTER_BROKER_PROTOCOL": "SSL",
        "KAFKA_SSL_KEYSTORE_FILENAME": "own.pem",
        "KAFKA_SSL_TRUSTSTORE_FILENAME": "ca.pem",
        "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "password",
        "KAFKA_LISTENER_NAME_ADMIN_SSL_CLIENT_AUTH": "required",
    }
    texts = {path: pem.bytes().decode() for path, pem in files.items()}
    texts["/etc/kafka/secrets/password"] = "word\n"
    with open_engine(tmp_path, [["kafka"]]) as engine:
        broker = engine.start(Spec("kafka", variables, {"/var/lib/quorate": "data"}, texts))
        broker.run(BOOTSTRAP)
        broker.run(
            "quorate topic list -b kafka:9093 -X security.protocol=SSL "
            "-X ssl.ca.location=/etc/kafka/secrets/ca.pem"
        )
