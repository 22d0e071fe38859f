import pytest

from cli.dev import directories
from cli.dev import plan as plans
from metadata.cluster.settings.loading import load_settings
from partitions.clients.tools.errors import SettingsRefused
from partitions.clients.tools.provisioning import security


def prepared(folder, settings):
    plan = plans.obtain(folder, 1, 0)
    directories.prepare(plan, folder / plans.PLAN_FILE, fsync=False, of_test=settings)
    return load_settings(plan.brokers[0].config.read_text())


def test_the_settings_of_a_test_replace_the_defaults_of_the_fixture(tmp_path):
    given = {"group.initial.rebalance.delay.ms": "7", "log.retention.hours": "1"}
    settings = prepared(tmp_path, given)
    assert settings.integer("group.initial.rebalance.delay.ms") == 7
    assert settings.integer("log.retention.ms") == 3_600_000


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("num.partition", "3", "num.partitions"),
        ("num.partitions", "many", "'many'"),
        ("advertised.listeners", "PLAINTEXT://a:1", "chooses free ports"),
        ("peer.listener", "127.0.0.1:1", "chooses free ports"),
        ("log.dir", "data", "temporary directory"),
        ("broker.id", "7", "forms the cluster"),
    ],
)
def test_a_setting_is_refused_before_anything_is_formatted(tmp_path, name, value, reason):
    with pytest.raises(SettingsRefused, match=reason):
        prepared(tmp_path, {name: value})
    assert not list(tmp_path.glob("broker-*/data"))


def test_all_settings_of_the_secure_mode_are_the_fixtures(tmp_path):
    for name, value in security.broker_settings(tmp_path, 1).items():
        with pytest.raises(SettingsRefused, match="`secure=True` turns on"):
            prepared(tmp_path, {name: value})
