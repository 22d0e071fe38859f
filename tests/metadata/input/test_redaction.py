"""What must not leave the machine is hidden."""

import json

import pytest

from metadata.input import redaction
from tests.kits.growth import grows_linearly

HIDDEN = redaction.HIDDEN


def test_secrets_are_hidden_wherever_they_are_in_a_file() -> None:
    text = '''
    "node.id" = 1   # comment-secret
    "listeners" = "SSL://me:hunter2@host:1"
    "remote.log.storage.url" = "az://container?sv=1&sig=hunter2"
    "ssl.keystore.password" = "hunter2"
    "sasl.jaas.config" = """user
      hunter2"""
    [ssl]
    truststore = { Password = "hunter2", type = "PEM" }
    [[users]]
    name = "a"
    api-token = ["hunter2"]
    [secrets.deep]
    whatever = "hunter2"
    '''
    found = redaction.settings(text, {})
    assert found["problem"] is None
    shown = found["settings"]
    assert "hunter2" not in json.dumps(found)
    assert "comment" not in json.dumps(found)
    assert (shown["node.id"], shown["ssl.truststore.type"]) == (1, "PEM")
    assert shown["listeners"] == f"SSL://{HIDDEN}@host:1"
    assert shown["users"] == [{"name": "a", "api-token": HIDDEN}]
    assert shown["secrets.deep.whatever"] == HIDDEN


@pytest.mark.parametrize(
    "name",
    [
        "ssl.pass",
        "pwd",
        "DB_PWD",
        "passwd",
        "key.passphrase",
        "a.secret",
        "token",
        "my-credentials",
    ],
)
def test_a_name_for_a_secret_is_one(name: str) -> None:
    assert redaction.value_of(name, "hunter2") == HIDDEN
    assert redaction.value_of("a", {name: "hunter2"}) == {name: HIDDEN}


def test_of_a_file_that_is_no_toml_only_what_is_known_is_shown() -> None:
    text = 'node.id = 1\nlog.dirs = /no/quotes\nx.password = "hunter2\nhunter2==\nunknown = hunter2'
    found = redaction.settings(text, {"node.id": None, "log.dirs": None, "x.password": None})
    assert "not TOML" in found["problem"]
    assert found["settings"] == {"node.id": "1", "log.dirs": "/no/quotes", "x.password": HIDDEN}


@pytest.mark.parametrize(
    "line",
    [
        "ssl.password=hunter2 node=1",
        'event {"sasl.token": "hunter2 x"} node=1',
        "Secret : 'hunter2' node=1",
        "at http://me:hunter2@host/ node=1",
        "at http://me:a@hunter2@host/ node=1",
        "at http://me:a/hunter2@host/ node=1",
        r'"event": "{\"password\": \"a hunter2\"}" node=1',
        r'password="a\" hunter2" node=1',
        "password=b'a hunter2' node=1",
        '"secret_key": ["a", "hunter2"] node=1',
        "Authorization: Bearer hunter2 node=1",
        "passphrase=hunter2 node=1",
        "password=a,hunter2 node=1",
        "password=a;b}hunter2, node=1",
        "Authorization: Bearer a,hunter2 node=1",
        "at http://me:a,hunter2@host/ node=1",
        "ssl.pass=hunter2 node=1",
        "db_pwd: hunter2 node=1",
        "passwd=hunter2 node=1",
        "run --db-password hunter2 node=1",
        "run --token 'a hunter2' node=1",
        "secret=hunter2 node=1",
        "token: hunter2 node=1",
        "credential=hunter2 node=1",
        "key=-----BEGIN RSA PRIVATE KEY-----hunter2-----END RSA PRIVATE KEY----- node=1",
    ],
)
def test_a_log_keeps_its_lines_and_loses_its_secrets(line: str) -> None:
    found = redaction.log_text(f"first\n{line}\nlast key=7\n")
    assert "hunter2" not in found
    assert found.count("\n") == 3
    assert "node=1" in found
    assert "key=7" in found


def test_hiding_takes_time_in_proportion_to_a_log() -> None:
    def hide(size: int) -> None:
        redaction.log_text("password" * size + "a" * 8 * size + "://" + "b" * size)
        redaction.log_text("://" * 2 * size)

    assert grows_linearly(hide, 26_000)
