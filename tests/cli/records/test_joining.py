"""`consume --group` uses a file's instance id and assignors, unless they clash with the group."""

import pytest

from cli.main import main
from cli.records import group_consuming, joining
from cli.records.joining import INSTANCE, STRATEGY
from partitions.clients.kafka.groups.descriptions import (
    DescribedGroup,
    DescribedMember,
    GroupProtocol,
)
from partitions.clients.tools.admin import connecting
from partitions.clients.tools.errors import TimedOut
from partitions.clients.tools.target import Target
from tests.kits.cli.simulated_groups import Broker


def group(instance=None, client="billing", assignor="range"):
    member = DescribedMember("m", instance, client, "/127.0.0.1", [])
    return DescribedGroup("g", GroupProtocol.CLASSIC, "Stable", assignor, [member])


@pytest.fixture
def kept(monkeypatch):
    def names(found, settings, typed=()):
        def run(*arguments):
            if isinstance(found, Exception):
                raise found
            return found

        monkeypatch.setattr(connecting, "run", run)
        return dict(
            joining.fitted(Target((), 1, tuple(settings.items())), "g", typed).client_settings
        )

    return names


@pytest.mark.parametrize("found", [None, group(), group("b"), group("a", connecting.CLIENT_ID)])
def test_an_instance_id_that_no_application_has_is_used(kept, found):
    assert INSTANCE in kept(found, {INSTANCE: "a"})


@pytest.mark.parametrize(
    "found, more", [(group("a"), {}), (TimedOut("no response"), {}), (None, {"client.id": "c"})]
)
def test_one_that_an_application_may_have_is_only_used_if_it_is_typed(kept, capsys, found, more):
    assert INSTANCE not in kept(found, {INSTANCE: "a"} | more)
    assert f"{INSTANCE} is ignored" in capsys.readouterr().err
    assert INSTANCE in kept(found, {INSTANCE: "a"} | more, [INSTANCE])


def test_assignors_give_way_to_a_default_one_that_the_group_uses(kept):
    cooperative = {STRATEGY: "cooperative-sticky"}
    assert not kept(group(), cooperative) and not kept(group(), {STRATEGY: "roundrobin"})
    assert kept(group(), cooperative, [STRATEGY]) and kept(group(), {STRATEGY: "roundrobin, range"})
    assert kept(None, cooperative) and kept(group(assignor="cooperative-sticky"), cooperative)


def test_the_command_asks_the_coordinator(quiet, monkeypatch, tmp_path):
    broker, used = Broker(monkeypatch), []
    broker.join("g")
    monkeypatch.setattr(group_consuming, "consume_group", lambda *given: used.append(given[2]))
    (file := tmp_path / "app.properties").write_text(f"{INSTANCE}=a\n{STRATEGY}=roundrobin\n")
    words = ["consume", "t", "-b", str(broker.cluster.bootstrap[0]), "--client-config", str(file)]
    for more in (["--group", "g"], ["--group", "new"], ["--group", "g", "-X", f"{STRATEGY}=x"]):
        assert main([*words, *more]) == 0
    assert [dict(each.client_settings).get(STRATEGY) for each in used] == [None, "roundrobin", "x"]
    assert all((INSTANCE, "a") in each.client_settings for each in used)
