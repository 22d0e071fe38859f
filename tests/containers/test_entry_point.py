"""The entry point's settings and decisions."""

import json

import pytest

from cli.container import decisions, users, volume
from cli.container.decisions import Seat, StartLater, StartRefusal
from cli.container.settings import INTERNAL_FACTORS, read_container
from cli.container.waiting import WaitingContainer
from cli.main import main
from metadata.cluster.quorum.first_users import write_first_users
from metadata.cluster.quorum.user_list import FILE_NAME, read_user_list
from metadata.cluster.settings import load_settings
from partitions.broker.ops.membership import BrokerMembership, of_broker
from partitions.clients.tools.errors import Failed
from raftlog.disk.fs import OsFileSystem
from raftlog.errors import Misconfigured

WAITING = [BrokerMembership(node, f"{node:032x}") for node in (1, 2, 3)]
WIPED = BrokerMembership(1, "f" * 32)


def seats(*responses):
    return [Seat(node, f"host{node}", 9192, each) for node, each in enumerate(responses, 1)]


BOOTSTRAPPED = decisions.bootstrap(3, seats(*WAITING), [], "")


def test_all_voters_found_the_same_cluster():
    assert decisions.bootstrap(1, seats(*WAITING), [], "").cluster_id == BOOTSTRAPPED.cluster_id
    assert (
        decisions.bootstrap(1, seats(WIPED, *WAITING[1:]), [], "").cluster_id
        != BOOTSTRAPPED.cluster_id
    )
    follower = decisions.join(WAITING[0], [of_broker(BOOTSTRAPPED, None)], "")
    assert follower.voters == BOOTSTRAPPED.voters and follower.replica in follower.founders


def test_bootstrapping_needs_every_voter_and_no_trace_of_a_cluster():
    survivor = of_broker(BOOTSTRAPPED, None)
    assert isinstance(decisions.bootstrap(1, seats(*WAITING[:2], None), [], ""), StartLater)
    assert isinstance(decisions.bootstrap(1, seats(*WAITING[:2], survivor), [], ""), StartRefusal)
    assert isinstance(decisions.bootstrap(1, seats(*WAITING), [survivor], ""), StartRefusal)
    assert isinstance(decisions.bootstrap(4, seats(*WAITING), [], ""), StartRefusal)
    assert isinstance(decisions.bootstrap(1, seats(*WAITING[:1] * 3), [], ""), StartRefusal)


def test_an_empty_volume_joins_only_a_cluster_with_a_controller():
    assert "container bootstrap" in decisions.join(WIPED, WAITING[1:], "").reason
    assert "recover" in decisions.join(WIPED, [of_broker(BOOTSTRAPPED, None)], "").reason
    recovered = BOOTSTRAPPED._replace(recovery="1." + "0" * 16)
    joined = decisions.join(WIPED, [of_broker(recovered, 3)], "")
    assert (joined.cluster_id, joined.recovery) == (BOOTSTRAPPED.cluster_id, recovered.recovery)
    assert joined.replica not in joined.founders
    assert isinstance(decisions.join(WIPED, [of_broker(BOOTSTRAPPED, 3)], "another"), StartLater)


def test_without_variables_it_is_one_broker_for_this_machine():
    settings = read_container(None, {}).settings
    assert settings.advertised_listeners[0].address == "localhost:9092"
    assert settings.peer_listener.host == "127.0.0.1"
    assert settings.admin_listener.address == ":9644"  # voters may have only IPv6 addresses


@pytest.mark.parametrize("voters", [0, 1, 2, 3, 5])
def test_groups_and_transactions_work_with_few_brokers(voters):
    variables = {
        "KAFKA_CONTROLLER_QUORUM_VOTERS": ",".join(f"{n + 1}@b{n}:9192" for n in range(voters)),
        "QUORATE_PEER_SECRET": "a" * 32,
    }
    found = read_container(None, variables)
    assert {found.settings.integer(name) for name in INTERNAL_FACTORS} == {min(voters or 1, 3)}
    assert bool(found.warnings) == (voters in (1, 2))
    chosen = read_container(None, variables | {"KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "4"})
    assert [chosen.settings.integer(name) for name in INTERNAL_FACTORS] == [4, 3, 3]


def test_later_layers_win_and_the_broker_gets_the_same_settings(tmp_path):
    file = tmp_path / "broker.toml"
    file.write_text("broker.id = 7\nnum.partitions = 2\ndefault.replication.factor = 2\n")
    variables = {
        "KAFKA_NUM_PARTITIONS": "3",
        "KAFKA_LOG_RETENTION_HOURS": "1",
        "QUORATE_LOG_RETENTION_MS": "5000",
        "KAFKA_LISTENER_NAME_MY__OWN___ONE_SCRAM_SHA_256_CONNECTIONS_MAX_REAUTH_MS": "9",
        "KAFKA_PORT": "tcp://10.0.0.1:9092",
    }
    found = read_container(file, variables)
    names = ("node.id", "default.replication.factor", "num.partitions", "log.retention.ms")
    assert [found.settings.integer(name) for name in names] == [7, 2, 3, 5000]
    assert (
        found.settings.of_listener("MY_OWN-ONE", "connections.max.reauth.ms", "SCRAM-SHA-256") == 9
    )
    again = load_settings(file.read_text(), found.environment)
    assert again.values == found.settings.values and not again.warnings and not found.warnings


def test_a_file_of_kafka_and_its_variables_are_read_together(tmp_path):
    file = tmp_path / "server.properties"
    file.write_text("process.roles=broker,controller\nlisteners=PLAINTEXT://:1,CONTROLLER://:2\n")
    found = read_container(file, {"KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER"})
    assert found.settings.peer_listener.port == 2


def test_variables_from_the_time_of_zookeeper():
    found = read_container(
        None,
        {
            "KAFKA_BROKER_ID": "5",
            "KAFKA_ZOOKEEPER_CONNECT": "zookeeper:2181",
            "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://broker:9093,PLAINTEXT_HOST://[::1]:9092",
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
            "KAFKA_METRIC_REPORTERS": "io.example.Reporter",
            "CLUSTER_ID": "c2Vjb25kLWNsdXN0ZXItaQ==",
        },
    )
    assert [each.address for each in found.settings.listeners] == [":9093", ":9092"]
    assert (found.node, found.cluster_id) == (5, "c2Vjb25kLWNsdXN0ZXItaQ")
    assert found.warnings[0].endswith("in quorate: KAFKA_ZOOKEEPER_CONNECT")
    assert found.settings.warnings[0].startswith("metric.reporters has no effect")
    assert "a cluster of its own" in found.warnings[1]


@pytest.mark.parametrize(
    "variable, text",
    [
        ("KAFKA_OPTS", "-Djava.security.krb5.conf=/etc/krb5.conf"),
        ("KAFKA_TLS_CLIENT_AUTH", "required"),
        ("KAFKA_CLIENT_USERS", "alice"),
        ("KAFKA_CLIENT_PASSWORDS_FILE", "/run/secrets/passwords"),
        ("KAFKA_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH", "required"),
        ("QUORATE_FIRST_USER", "alice"),
        ("QUORATE_FOUND_IF_EMPTY", "perhaps"),
    ],
)
def test_a_variable_that_cannot_be_honoured_stops_the_start(variable, text):
    with pytest.raises(Failed, match=variable):
        read_container(None, {variable: text})


@pytest.mark.parametrize("voters", ["", "1@a:9192"])
def test_a_single_broker_with_logins_generates_its_secret(voters):
    variables = {
        "KAFKA_LISTENERS": "SASL_PLAINTEXT://a:9092",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": voters,
    }
    one, other = read_container(None, variables), read_container(None, variables)
    assert one.environment["QUORATE_PEER_SECRET"] != other.environment["QUORATE_PEER_SECRET"]
    chosen = read_container(None, variables | {"QUORATE_UNSAFE_OPEN_PEERS": "true"})
    assert chosen.settings.values["peer.secret"] is None
    with pytest.raises(Failed, match="could join as a broker"):
        read_container(None, variables | {"KAFKA_CONTROLLER_QUORUM_VOTERS": "1@a:9192,2@b:9192"})


def test_a_weak_secret_is_refused_only_for_a_new_cluster(tmp_path):
    container = read_container(
        None, {"QUORATE_LOG_DIRS": str(tmp_path), "QUORATE_PEER_SECRET": "x"}
    )
    with pytest.raises(Failed, match="can be guessed"):
        volume.format_once(container, BOOTSTRAPPED)
    joining = BOOTSTRAPPED._replace(node_id=1, directory_id=b"n" * 16)
    assert volume.format_once(container, joining).replica == joining.replica


def test_the_first_users_of_an_earlier_release_are_claimed_only_with_their_password(tmp_path):
    def container(names, passwords):
        first = {"QUORATE_FIRST_USER": "admin", "QUORATE_FIRST_PASSWORD": "x"}
        listed = {"KAFKA_CLIENT_USERS": names, "KAFKA_CLIENT_PASSWORDS": passwords}
        return read_container(None, first | listed | {"QUORATE_LOG_DIRS": str(tmp_path)})

    fs, original = OsFileSystem(tmp_path), users.first_credentials(container("a,b,c", "x,x,x"))
    write_first_users(fs, original)
    (tmp_path / FILE_NAME).write_text("damaged")
    users.write_list(container("a,b,admin", "x,changed,x"), "id")
    found, keys = read_user_list(fs), {each.credential for each in original}
    assert [each.name for each in found.users if keys.issuperset(each.credentials)] == ["a"]
    assert list(found.unknown) == ["c"]


def test_several_voters_do_not_bootstrap_themselves():
    variables = {"QUORATE_CONTROLLER_QUORUM_VOTERS": "1@a:1,2@b:1", "QUORATE_PEER_SECRET": "word"}
    with pytest.raises(Failed, match="single broker"):
        WaitingContainer(read_container(None, variables | {"QUORATE_FOUND_IF_EMPTY": "true"}))


def test_a_volume_with_other_data_is_not_empty(tmp_path):
    container = read_container(None, {"QUORATE_LOG_DIRS": str(tmp_path)})
    assert volume.formatted(container) is None
    (tmp_path / "wal").mkdir()
    with pytest.raises(Misconfigured, match=r"no meta\.properties"):
        volume.formatted(container)
    (tmp_path / "bootstrap.checkpoint").touch()
    with pytest.raises(Failed, match="Apache Kafka"):
        volume.formatted(container)


def test_elsewhere_the_variables_of_kafka_are_named_and_not_applied(tmp_path, monkeypatch, capsys):
    file = tmp_path / "broker.toml"
    file.write_text('node.id = 1\nlog.dirs = "data"\n')
    monkeypatch.setenv("KAFKA_NUM_PARTITIONS", "abc")
    assert main(["config", "lint", str(file)]) == 0
    assert "ignored: KAFKA_NUM_PARTITIONS" in capsys.readouterr().out


@pytest.mark.parametrize(
    "line, flags",
    [
        ("controller.quorum.voters=1@localhost:9093", []),
        ("controller.quorum.bootstrap.servers=localhost:9093", ["--standalone"]),
    ],
)
def test_the_only_voter_is_formatted_without_a_directory_id(line, flags, tmp_path, capsys):
    file = tmp_path / "server.properties"
    file.write_text(f"node.id=1\nlog.dirs={tmp_path}/data\n{line}\n")
    command = ["storage", "format", "--config", str(file), "--cluster-id", "c", "-o", "json"]
    for _ in range(2):
        assert main([*command, "--ignore-formatted", *flags]) == 0
        assert json.loads(capsys.readouterr().out)["voter"]


def test_a_setting_without_effect_gets_one_warning():
    found = read_container(None, {"KAFKA_NUM_NETWORK_THREADS": "3", "KAFKA_NO_SUCH": "1"})
    assert found.warnings == ["without effect in quorate: KAFKA_NO_SUCH"]
    assert [each.split()[0] for each in found.settings.warnings] == ["num.network.threads"]
