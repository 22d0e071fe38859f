"""The fixture `kafka` undoes a test's changes of dynamic broker settings and quotas."""

import pytest

from tests.live.user_project import left, project, run

pytestmark = pytest.mark.live
__all__ = ["project"]

TESTS = """
import pytest
from partitions.clients.kafka import Address
from partitions.clients.tools.admin import configs, connecting
from partitions.clients.tools.security import quotas
from partitions.clients.tools.target import Target

ONE = configs.ConfigOwner(configs.BROKER, "1")
SHOP, OTHER = (quotas.QuotaOwner(None, name, None) for name in ("shop", "other"))

def run(kafka, operation, *arguments):
    settings = kafka.client_settings()
    host, _, port = settings.pop("bootstrap.servers").split(",")[0].rpartition(":")
    target = Target((Address(host, int(port)),), 30, tuple(settings.items()))
    return connecting.run(target, operation, *arguments)

def change(kafka, owner, name, value):
    edit = configs.SettingChange("set" if value else "unset", name, value)
    run(kafka, configs.alter, owner, [edit])

def state(kafka):
    rows = run(kafka, configs.describe, ONE)
    limits = run(kafka, quotas.describe, quotas.QuotaOwner(None, None, None))
    return (
        {row["name"]: row["value"] for row in rows if row["source"] in ("broker", "cluster")},
        {(row["client_id"], row["quota"]): row["value"] for row in limits},
    )

@pytest.fixture(scope="session")
def outside(kafka_broker):
    change(kafka_broker, configs.ALL_BROKERS, "num.partitions", "2")
    change(kafka_broker, ONE, "log.cleaner.threads", "2")
    run(kafka_broker, quotas.alter, SHOP, {"producer_byte_rate": 1e6}, False)

@pytest.mark.parametrize("number", [1, 2])
def test_changes(outside, kafka, number):
    settings = {"num.partitions": "2", "log.cleaner.threads": "2"}
    assert state(kafka) == (settings, {("shop", "producer_byte_rate"): 1e6})
    change(kafka, configs.ALL_BROKERS, "num.partitions", "7")
    change(kafka, configs.ALL_BROKERS, "message.max.bytes", "5000")
    change(kafka, ONE, "log.cleaner.threads", None)
    change(kafka, ONE, "num.partitions", "9")
    run(kafka, quotas.alter, SHOP, {"producer_byte_rate": None, "consumer_byte_rate": 5e5}, False)
    run(kafka, quotas.alter, OTHER, {"producer_byte_rate": 1e3}, False)
    if "," in kafka.bootstrap:
        kafka.outage()
    else:
        change(kafka, ONE, "max.connections", "1")
"""


@pytest.mark.parametrize(
    ("mark", "secure"),
    [
        ("", False),
        ("pytestmark = pytest.mark.bad_day", False),
        pytest.param("", True, marks=pytest.mark.soak),
        pytest.param("pytestmark = pytest.mark.bad_day", True, marks=pytest.mark.soak),
    ],
    ids=["one", "faults", "secure", "secure faults"],
)
def test_each_test_begins_with_what_was_set_outside_of_tests(project, mark, secure):
    (project / "test_settings.py").write_text(TESTS + mark)
    done = run(project, "test_settings.py", "-o", f"kafka_secure={secure}", limit_s=120)
    assert "2 passed" in done.stdout and done.returncode == 0, done.stdout + done.stderr
    assert left(project) == []


UNDISTURBED = """
import secrets
from unittest import mock
import pytest

def test_a_mock_that_outlasts_the_fixture(monkeypatch, kafka):
    monkeypatch.setattr(secrets, "token_hex", mock.Mock(side_effect=["only once"]))
    assert secrets.token_hex() == "only once"

@pytest.mark.kafka_broker(settings={"max.connections.per.ip": 1})
def test_one_connection_is_enough_for_the_fixture(kafka):
    assert not kafka.topics()
"""


def test_restoring_meets_neither_mocks_nor_limits(project):
    (project / "test_undisturbed.py").write_text(UNDISTURBED)
    done = run(project, "test_undisturbed.py", limit_s=120)
    assert "2 passed" in done.stdout and done.returncode == 0, done.stdout + done.stderr
