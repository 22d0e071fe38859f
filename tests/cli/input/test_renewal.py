"""A long-running program reads its credentials again when their files change."""

import os
from pathlib import Path

import pytest
import trustme

from partitions.clients.tools import notices
from partitions.clients.tools.admin import connecting
from partitions.clients.tools.client_settings import profiles
from partitions.clients.tools.destination import ClusterChoice, cluster_of

SASL = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\nsasl.username=ann\nssl.ca.location=ca\n"
MODULE = "a.PlainLoginModule required"
AUTHORITY = trustme.CA()


@pytest.fixture(autouse=True)
def said(monkeypatch):
    lines = []
    monkeypatch.setattr(notices, "_callback", lines.append)
    AUTHORITY.cert_pem.write_to_path("ca")
    return lines


def started(**choice):
    return connecting.security(
        connecting.long_running(cluster_of(ClusterChoice(**choice)).target(20))
    )


def from_file(more):
    Path("c").write_text(SASL + more)
    return started(client_config=Path("c"))


def test_a_changed_file_gives_a_new_password_but_the_command_line_wins() -> None:
    security = from_file("sasl.password=old\n")
    typed = started(client_config=Path("c"), client_settings=[("sasl.password", "typed")])
    assert security.current() is security.current()
    Path("c").write_text(SASL + "sasl.password=newer\n")
    assert security.current().authenticator.password == "newer"
    assert typed.current().authenticator.password == "typed"


@pytest.mark.parametrize(
    ("kind", "variable", "line"), [("File", "p:w", "w="), ("Directory", ".:p", "")]
)
def test_a_password_of_a_config_provider(kind, variable, line) -> None:
    Path("p").write_text(f"{line}old\n")
    provider = f"config.providers=f\nconfig.providers.f.class={kind}ConfigProvider\n"
    security = from_file(f"{provider}sasl.password=${{f:{variable}}}\n")
    Path("p").write_text(f"{line}newer\n")
    assert security.current().authenticator.password == "newer"


@pytest.mark.parametrize(
    ("line", "typed", "is_fixed"),
    [
        ("sasl.password=p", "sasl.username", False),
        ("sasl.password=p", "sasl.password", True),
        ("sasl.password=${e:WORD}", "client.id", True),
        ("sasl.oauthbearer.client.secret=${e:WORD}", "client.id", True),
        ("sasl.jaas.config=${e:JAAS}", "client.id", True),
        (f'sasl.jaas.config={MODULE} username="a" password="${{e:WORD}}";', "client.id", True),
        (f'sasl.jaas.config={MODULE} username="${{e:WORD}}" password="p";', "client.id", False),
    ],
)
def test_which_passwords_need_a_restart(monkeypatch, line, typed, is_fixed) -> None:
    monkeypatch.setenv("WORD", "word")
    monkeypatch.setenv("JAAS", f'{MODULE} username="a" password="p";')
    provider = "config.providers=e\nconfig.providers.e.class=EnvVarConfigProvider\n"
    Path("c").write_text(SASL + provider + line)
    found = cluster_of(ClusterChoice(client_config=Path("c"), client_settings=[(typed, "x")]))
    assert found.credential_files.is_password_fixed() == is_fixed


def test_a_password_of_a_profile() -> None:
    settings = dict(line.split("=") for line in SASL.split()) | {"bootstrap.servers": "a:1"}
    profiles.save(profiles.Profile("p", settings | {"sasl.password": "old"}, {}))
    security = started(profile="p")
    profiles.save(profiles.Profile("p", settings | {"sasl.password": "newer"}, {}))
    assert security.current().authenticator.password == "newer"


@pytest.mark.parametrize(
    "text", [None, "", "sasl.pasword=x", SASL + "sasl.password=other\nbootstrap.servers=b:1\n"]
)
def test_an_unusable_file_is_named_once_and_changes_nothing(said, text) -> None:
    security = from_file("sasl.password=old\nbootstrap.servers=a:1\n")
    before = security.current()
    Path("c").unlink() if text is None else Path("c").write_text(text)
    assert security.current() is security.current() is before
    assert len(said) == 1 and "previous credentials" in said[0]


def test_a_certificate_is_used_once_its_key_has_arrived_too(said) -> None:
    first, second = (AUTHORITY.issue_cert("ann.example") for _ in range(2))
    first.cert_chain_pems[0].write_to_path("own")
    first.private_key_pem.write_to_path("key")
    security = from_file("sasl.password=p\nssl.certificate.location=own\nssl.key.location=key\n")
    second.cert_chain_pems[0].write_to_path("draft")
    Path("draft").rename("own")
    assert security.current().tls is security.tls and len(said) == 1
    second.private_key_pem.write_to_path("draft")
    Path("draft").rename("key")
    assert security.current().tls is not security.tls
    assert security.current().authenticator is security.authenticator, "a refused one stays so"


def test_a_pipe_is_read_only_once(said) -> None:
    reading, writing = os.pipe()
    with open(reading) as _:
        with open(writing, "w") as pipe:
            pipe.write(SASL + "sasl.password=piped\n")
        security = started(client_config=Path(f"/dev/fd/{reading}"))
        assert (security.current().authenticator.password, said) == ("piped", [])
