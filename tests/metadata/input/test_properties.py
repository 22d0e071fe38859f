"""Java's properties, and the two formats of a broker's file."""

import random

import javaproperties
import pytest

from metadata.cluster.settings import InvalidSettings, load_settings
from metadata.input.files import InvalidFile
from metadata.input.properties import parse_properties
from metadata.input.settings_files import read_settings

KAFKAS = """# One broker
process.roles=broker,controller
node.id: 1
listeners=PLAINTEXT://:9092,\\
    CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
log.dirs=~/data
num.network.threads=8
log.retention.hours=48
"""


@pytest.mark.parametrize("seed", range(10))
def test_entries_are_joined_as_the_library_does(seed):
    chance = random.Random(seed)
    parts = ("a", " ", "\\\\", "\\\n", "\\\n  ", "#", "!", "=", ":", "\\t", "\\u00e9", "é")
    entries = [
        f"k{n}{chance.choice(('=', ' : ', ' '))}v{''.join(chance.choices(parts, k=6))}."
        for n in range(20)
    ]
    text = "".join(chance.choice(("", "\n", "# c\\\n", " ! c\n")) + f"{x}\n" for x in entries)
    found = parse_properties(text, "f")
    assert {each.name: each.value for each in found} == javaproperties.loads(text)
    assert all(text.split("\n")[each.line - 1].startswith(each.name) for each in found)


@pytest.mark.parametrize(
    "line, cause",
    [("hunter2", "not key=value"), ("a=C:\\users", "four hex"), ("a=\\ud800", "not a character")],
)
def test_a_wrong_line_is_named_and_not_shown(line, cause):
    with pytest.raises(InvalidFile, match=f"^f, line 3: .*{cause}") as caught:
        parse_properties(f"a=\\\n1\n{line}", "f")
    assert line not in str(caught.value)


@pytest.mark.parametrize("name", ["server.properties", "SERVER.PROPERTIES", "/dev/fd/63"])
def test_kafkas_file_is_a_brokers_file(name, monkeypatch):
    monkeypatch.setenv("HOME", "/home/kafka")
    settings = load_settings(KAFKAS, file_name=name, host_name=lambda: "broker1")
    assert settings.integer("log.retention.ms") == 48 * 3_600_000
    assert settings.text("log.dirs") == "/home/kafka/data"
    assert settings.peer_listener.port == 9093
    assert [each.host for each in settings.advertised_listeners] == ["broker1"]
    assert settings.count_in_file == 7
    assert "num.network.threads" in settings.warnings[0]


def test_only_comments_may_have_another_encoding(tmp_path):
    file = tmp_path / "server.properties"
    file.write_bytes(b"# J\xfcrgen\n ! \xe9\n" + "a=é\n".encode())
    assert parse_properties(read_settings(file), file) == [("a", "é", 3)]
    for entry in (b"a=J\xfcrgen", b"a=b\\\n#\xfc"):
        file.write_bytes(b"# \xfc\n" + entry)
        with pytest.raises(InvalidFile, match=r"server\.properties, line 2: this is not UTF-8"):
            read_settings(file)


def test_kafkas_file_under_the_name_of_ours_is_explained():
    with pytest.raises(InvalidSettings, match=r"not TOML.*end with \.properties"):
        load_settings(KAFKAS, file_name="broker.toml")


def test_security_that_kafkas_file_asks_for_is_not_dropped():
    with pytest.raises(InvalidSettings, match=r"s\.properties: .*authorizer"):
        load_settings(KAFKAS + "authorizer.class.name=my.Own", file_name="s.properties")


def test_toml_takes_decimal_numbers():
    text = 'node.id = 1\nlog.dirs = "d"\nlog.cleaner.min.cleanable.ratio = 0.25\nlog.roll.ms = 1e6'
    values = load_settings(text).values
    assert (values["log.cleaner.min.cleanable.ratio"], values["log.roll.ms"]) == (0.25, 10**6)
    for number in ("1.5", "nan", "9" * 5000, "0x" + "f" * 5000):
        with pytest.raises(InvalidSettings):
            load_settings(f'node.id = {number}\nlog.dirs = "d"')
