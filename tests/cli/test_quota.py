"""`quorate quota` without a cluster: units, and wrong arguments."""

import pytest

from cli.exits import ExitCode, exit_code
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.security.quotas import parse, shown
from tests.kits.cli.runner import Runner


@pytest.mark.parametrize(
    ("name", "text", "value"),
    [
        ("producer_byte_rate", "1000", 1000),
        ("producer_byte_rate", "1000B/s", 1000),
        ("producer_byte_rate", "10MB/s", 10_000_000),
        ("producer_byte_rate", "10MB", 10_000_000),
        ("producer_byte_rate", "1.5 kB/s", 1500),
        ("consumer_byte_rate", "512KiB/s", 524_288),
        ("consumer_byte_rate", "2GiB/s", 2**31),
        ("request_percentage", "12.5%", 12.5),
        ("controller_mutation_rate", "5/s", 5),
    ],
)
def test_units(name: str, text: str, value: float) -> None:
    assert parse(name, text) == value
    assert parse(name, shown(name, value)) == value


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("producer_byte_rate", "10Mb/s"),
        ("producer_byte_rate", "10%"),
        ("producer_byte_rate", "-1"),
        ("request_percentage", "10MB/s"),
        ("connection_creation_rate", "many"),
        ("producer_rate", "1"),
    ],
)
def test_what_is_no_limit(name: str, text: str) -> None:
    with pytest.raises(Failed) as refused:
        parse(name, text)
    assert exit_code(refused.value) == ExitCode.USAGE


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (["producer_byte_rate=1MB/s"], "whose quota"),
        (["--user", "a", "--user-default", "producer_byte_rate=1"], "not both"),
        (["--user", "", "producer_byte_rate=1"], "--user is empty"),
        (["--user", "a", "producer_byte=1"], "Did you mean producer_byte_rate"),
        (["--user", "a"], "QUOTA=LIMIT"),
        (["--user", "*", "producer_byte_rate=1"], "--user-default limits all"),
        (["--user", "User:*", "producer_byte_rate=1"], "--user-default limits all"),
        (["--user", "everybody", "producer_byte_rate=1"], "--user-default limits all"),
        (
            ["--user", "User:a,User:b", "producer_byte_rate=1"],
            "each needs a quota of its own",
        ),
        (["--client-id", "*", "producer_byte_rate=1"], "--client-id-default limits all"),
        (["--user", "Group:sales", "producer_byte_rate=1"], "is a group"),
    ],
)
def test_wrong_arguments(quorate: Runner, arguments: list[str], reason: str) -> None:
    result = quorate("quota", "set", *arguments)
    assert result.code == ExitCode.USAGE
    assert reason in result.err
