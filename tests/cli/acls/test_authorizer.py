"""No broker ignores the stored ACLs, unless its settings say so."""

import pytest

from metadata.cluster.settings.security import AUTHORIZER
from partitions.broker.assembly.broker import Broker
from tests.cli.acls.kit import SimSite
from tests.kits.mutants import caught

CREATE = "acl create alice --produce t"


@pytest.fixture
def site(quorate, quiet, monkeypatch):
    return SimSite(quorate, monkeypatch, nodes=3)


def restart(site, authorizer):
    """Restart broker 3, and return why it has stopped again, or None."""
    broker = site.cluster.brokers[3]
    if broker.running:
        broker.kill()
    broker.settings.pop(AUTHORIZER, None)
    broker.settings |= {} if authorizer is None else {AUTHORIZER: authorizer}
    broker.start()
    site.sleep(8)
    return None if broker.running else broker.failure


def test_a_broker_that_has_lost_the_setting_stops_unless_acls_are_turned_off(site):
    site.admin(CREATE)
    assert f'{AUTHORIZER}=""' in restart(site, None)
    assert restart(site, "") is None


def test_deleted_acls_stop_nobody_and_the_first_one_waits_for_all_brokers(site):
    site.admin(CREATE, "acl delete alice")
    standard = site.cluster.brokers[3].settings[AUTHORIZER]
    assert restart(site, None) is None
    assert "is not set on broker 3" in site.command(CREATE).err
    assert restart(site, standard) is None
    site.admin(CREATE)


@pytest.mark.guard
def test_a_mutant_ignores_the_stored_acls(site):
    site.admin(CREATE)
    with caught(Broker._would_ignore_acls, "return is_unset", "return False"):
        assert restart(site, None) is not None
