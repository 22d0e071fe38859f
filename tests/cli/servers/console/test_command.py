"""`quorate console`, and the console of `quorate dev`, as processes."""

import json
import ssl

import pytest
import trustme

from cli.commands.dev import _services, welcome
from cli.dev import plan as plans
from cli.dev.options import DevOptions
from cli.dev.supervisor import Supervisor
from cli.exits import ExitCode
from partitions.clients.tools import extras
from tests.kits.cli.console_process import get, serving
from tests.kits.live.waiting import wait_for


def test_without_the_extra_both_commands_say_what_is_missing(quorate, tmp_path, monkeypatch):
    monkeypatch.setitem(extras.CONSOLE, "no_such_module", "its-package")
    plan, result = plans.create(tmp_path, 1, 0), quorate("console")
    assert (result.code, "pip install its-package" in result.err) == (ExitCode.PRECONDITION, True)
    supervisor = Supervisor(plan, DevOptions(), print)
    assert "pip install its-package" in welcome(plan, supervisor).splitlines()[1]
    assert supervisor.document()["console"] is None
    with _services(plan, DevOptions()) as (services, _):
        assert services == []


@pytest.mark.guard
@pytest.mark.live
def test_it_serves_any_cluster_and_finds_its_metrics(dev, tmp_path):
    authority, context = trustme.CA(), ssl.create_default_context()
    authority.configure_trust(context)
    own = tmp_path / "own.pem"
    authority.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(own)
    first = dev.ready["brokers"][0]["kafka"]
    with serving("-b", first, "--tls-cert", str(own), "--read-only") as url:

        def has_all_disks() -> bool:
            page = json.loads(get(f"{url}/?format=json", context=context)[1])
            return (
                all(row["free_bytes"] for row in page["brokers"]) and page["plots"][0]["times_ms"]
            )

        wait_for(has_all_disks, 60, "disks and metrics")
        status, text = get(f"{url}/consensus", context=context)
    assert (status, text.count('id="broker-'), "Read-only" in text) == (200, 3, True)
    assert "Kill" not in text
    assert not (dev.cluster.root / "data" / "console.log").exists(), "nobody has opened that of dev"
