"""The users that a JAAS file and Bitnami's inter-broker variables give to each listener."""

import pytest

from cli.container.settings import read_container
from metadata.cluster.settings.authentication import (
    KERBEROS_MODULE,
    PLAIN_MODULE,
    kerberos_login,
    plain_passwords,
)
from partitions.clients.tools.errors import Failed

PLAIN = f"{PLAIN_MODULE} required"
SCRAM = 'org.apache.kafka.common.security.scram.ScramLoginModule required username="x";'
KERBEROS = f'{KERBEROS_MODULE} required keyTab="/k" principal="kafka/a@R";'
VARIABLES = {
    "KAFKA_LISTENERS": "CLIENT://:9092,INTERNAL://:9094,CONTROLLER://:9093",
    "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": (
        "CLIENT:SASL_PLAINTEXT,INTERNAL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"
    ),
    "QUORATE_PEER_SECRET": "a" * 32,
}
INTER_BROKER = {"KAFKA_INTER_BROKER_USER": "peer", "KAFKA_INTER_BROKER_PASSWORD": "p"}
CLIENTS = {"KAFKA_CLIENT_USERS": "ann", "KAFKA_CLIENT_PASSWORDS": "a"}


def server(options, name="KafkaServer"):
    return f"{name} {{\n  {PLAIN} {options};\n}};\n"


def users(container, listener="CLIENT"):
    return plain_passwords(container.settings.of_listener(listener, "sasl.jaas.config", "PLAIN"))


@pytest.fixture
def read(tmp_path):
    def with_file(text, options="", prefix="", mechanisms="PLAIN", **more):
        (tmp_path / "jaas.conf").write_text(text, "utf-8")
        option = f"-Djava.security.auth.login.config={prefix}{tmp_path}/jaas.conf"
        own = {"KAFKA_OPTS": f"{options} {option}", "KAFKA_SASL_ENABLED_MECHANISMS": mechanisms}
        return read_container(None, VARIABLES | own | more)

    return with_file


ANN, BOB = server('user_ann="a"'), server('user_bob="b"')


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (f"/* {BOB} */ {ANN}", {"ann": "a"}),
        ("".join(f"// {line}\n" for line in BOB.splitlines()) + ANN, {"ann": "a"}),
        (f"{ANN} /* {BOB}", {"ann": "a"}),
        (f"old-{BOB}{ANN}", {"ann": "a"}),
        (server('/ user_bob="b" };\n user_ann=a // "\n'), {"ann": "a"}),
        (f'Client {{ x optional note="KafkaServer {{}}"; }}; {ANN}', {"ann": "a"}),
        (f'Client {{ x required keyTab="${{user.home}}/k"; }}; {ANN}', {"ann": "a"}),
        (server('user_a="/* }; // */"', '"KafkaServer"'), {"a": "/* }; // */"}),
        (server(r'"user_a@b"="\"\\\101\n" user_é=*ü-1.'), {"a@b": '"\\A\n', "é": "*ü-1."}),
        (server("user_a=x user_a=y"), {"a": "y"}),
        (server(f"user_a=x; {SCRAM} {PLAIN} user_a=y user_b=z"), {"a": "x", "b": "z"}),
        (server('user_a="${word}${/}${{word}}${"'), {"a": "secret/${{word}}${"}),
        (f"client.KafkaServer {{}}; {ANN}", {"ann": "a"}),
    ],
)
def test_a_file_means_what_it_means_to_java(read, text, expected):
    assert users(read(text, "-Dword=secret")) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (server("user_a='a' user_b=12 user_c@d=e/f+="), {"a": "a", "b": "12", "c@d": "e/f+="}),
        (f"\ufeff# KafkaServer {{ x required; }};\n{ANN}Bob's gone.", {"ann": "a"}),
        (ANN.removesuffix(";\n"), {"ann": "a"}),
        (ANN + BOB, {"ann": "a"}),
        (ANN + server("user_b=b", "CLIENT.KafkaServer"), {"b": "b"}),
        (f'Client {{ x required a=12 b="${{unset}}" c=/d; }};\n{ANN}', {"ann": "a"}),
        (server(f'password="${{unset}}" user_a=a; {SCRAM[:-1]} b="${{unset}}"'), {"a": "a"}),
        (ANN + "controller.KafkaServer { io.example.Module required; };", {"ann": "a"}),
        (ANN + server('user_b="${unset}"', "controller.KafkaServer"), {"ann": "a"}),
    ],
)
def test_a_file_may_be_looser_than_java_allows(read, text, expected):
    assert users(read(text)) == expected


def test_a_replaced_section_needs_no_properties(read):
    assert users(read(server('user_b="${unset}"'), **CLIENTS)) == {"ann": "a"}


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        (f"\n{ANN}".replace('"a"', '"a" hunter2'), "line 2: section 'KafkaServer': option 2"),
        (server('user_a="${hunter2}"'), "option 'user_a'.*add -DNAME=VALUE"),
        (server('user_a="${empty}"'), "property that is empty"),
        (ANN.replace("required", "hunter2"), "MODULE required"),
        (server("user_a=a; io.example.Module required"), "names the wrong module"),
        (ANN + server('user_b="${hunter2}"', "client.KafkaServer"), "add -DNAME=VALUE"),
        (ANN + f"client.KafkaServer {{ {SCRAM} }};", "client.plain.sasl.jaas.config has no users"),
    ],
)
def test_what_cannot_be_followed_is_refused(read, text, reason):
    with pytest.raises(Failed, match=reason) as refusal:
        read(text, "-Dempty=")
    assert "hunter2" not in str(refusal.value)


def test_each_listener_and_mechanism_gets_its_own_module(read):
    own = server(f"user_bob=b; {KERBEROS.replace('/k', '/own')[:-1]}", "internal.KafkaServer")
    found = read(server(f"user_ann=a; {KERBEROS[:-1]}") + own, mechanisms="PLAIN,GSSAPI")
    assert (users(found), users(found, "INTERNAL")) == ({"ann": "a"}, {"bob": "b"})
    texts = [
        found.settings.of_listener(each, "sasl.jaas.config", "GSSAPI")
        for each in ("CLIENT", "INTERNAL")
    ]
    assert [kerberos_login(text).keytab for text in texts] == ["/k", "/own"]


@pytest.mark.parametrize("prefix", ["=", "file:", "file://"])
def test_the_last_file_counts_and_only_other_options_are_without_effect(read, prefix):
    text = server('user_a="${word}"') + server("user_c=c", "controller.KafkaServer")
    found = read(text, "-Xmx1G -Dword=b -Djava.security.auth.login.config=/none", prefix)
    assert users(found) == {"a": "b"}
    assert [x for x in found.warnings if "OPTS" in x] == ["without effect in KAFKA_OPTS: -Xmx1G"]


def test_the_inter_broker_user_logs_in_at_its_listener_alone(read):
    found = read_container(None, VARIABLES | CLIENTS | INTER_BROKER)
    assert (users(found), users(found, "INTERNAL")) == ({"ann": "a"}, {"ann": "a", "peer": "p"})
    assert found.users == {"ann": "a"}
    found = read(ANN, **INTER_BROKER, KAFKA_CFG_INTER_BROKER_LISTENER_NAME="CLIENT")
    assert (users(found), users(found, "INTERNAL")) == ({"ann": "a", "peer": "p"}, {"ann": "a"})
    assert users(read_container(None, VARIABLES | INTER_BROKER), "INTERNAL") == {"peer": "p"}
    by_scram = {"KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "SCRAM-SHA-256"}
    assert read_container(None, VARIABLES | INTER_BROKER | by_scram).users == {"peer": "p"}


@pytest.mark.parametrize("given", INTER_BROKER)
def test_bitnamis_defaults_admit_nobody(given):
    found = read_container(None, VARIABLES | CLIENTS | {given: INTER_BROKER[given]})
    assert users(found, "INTERNAL") == {"ann": "a"}
