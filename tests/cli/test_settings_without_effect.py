"""A setting that quorate ignores says so when it is set, linted or listed."""

import json

import pytest

from metadata.cluster.settings.ignored import NO_EFFECT
from metadata.cluster.settings.table import inert_configs
from metadata.cluster.settings.unsupported import HARMLESS
from partitions.clients.kafka import client

FLUSH = "quorate: warning: flush.ms has no effect in quorate: Acknowledged batches are already"


def test_exactly_the_ignored_settings_have_a_reason():
    ignored = {row.name for rows in (*NO_EFFECT.values(), *HARMLESS.values()) for row in rows}
    assert {each.name for each in inert_configs() if each.why_no_effect} == ignored


def test_lint_warns(quorate, tmp_path):
    file = tmp_path / "broker.toml"
    file.write_text(
        'node.id = 1\nlog.dirs = "/data"\nnum.network.threads = 4\nprocess.roles = "broker"\n'
    )
    result = quorate("config", "lint", str(file))
    assert (result.code, "no errors, 1 warning\n" in result.out) == (0, True)
    assert "- warning: num.network.threads has no effect in quorate: One event loop" in result.out


@pytest.mark.usefixtures("simulated")
def test_setting_and_listing_say_so(quorate, tmp_path):
    file = tmp_path / "topics.toml"
    file.write_text('[topics.t.config]\n"flush.ms" = 7\n[topics.u.config]\n"flush.ms" = 7\n')
    for line, warnings in {
        "topic create t -c flush.ms=5 -c retention.ms=1h": 1,
        "topic alter t -c flush.ms=6": 1,
        f"apply {file}": 2,
        "config set --topic t retention.ms=2h": 0,
    }.items():
        result = quorate(*line.split())
        assert (result.code, result.err.count(FLUSH)) == (0, warnings), result
        assert result.err.count("no effect") == warnings
    result = quorate("config", "set", "--cluster", "num.network.threads=4")
    assert (result.code, "num.network.threads has no effect" in result.err) == (0, True)

    assert "without effect in quorate: flush.ms\n" in quorate("topic", "describe", "t").err
    listing = ("config", "list", "--topic", "t", "--changed")
    notes = {row["name"]: row["note"] for row in json.loads(quorate(*listing, "-o", "json").out)}
    assert (notes["flush.ms"], notes["retention.ms"]) == ("no effect in quorate", None)
    assert quorate(*listing).out.count("no effect in quorate") == 1


@pytest.mark.usefixtures("simulated")
def test_a_broker_that_is_not_quorate_gets_no_warning(quorate, monkeypatch):
    monkeypatch.setattr(client, "OWN_SOFTWARE", "other")  # so the broker lists only Kafka's APIs
    for line in ("topic create t -c flush.ms=5", "topic describe t", "config list --topic t"):
        result = quorate(*line.split())
        assert (result.code, "effect" in result.out + result.err) == (0, False), result
