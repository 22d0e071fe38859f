"""`quorate bench` against real brokers, with TLS and authentication."""

import json
import signal
import subprocess
import sys

import pytest

from cli.exits import ExitCode
from tests.kits.live.cluster import ROOT, running
from tests.kits.live.command import COMMAND_S, command

pytestmark = [pytest.mark.live, pytest.mark.soak]


def test_side_by_side_a_users_topic_and_ctrl_c(tmp_path):
    with running(tmp_path / "cluster", nodes=1, secure=True) as cluster:
        file, html = cluster.client_configs["admin"], tmp_path / "page.html"

        def run(line):
            result = command(
                cluster.bootstrap, *line.split(), "-o", "json", "--client-config", file
            )
            assert result.out, result
            return json.loads(result.out)

        short = "--rounds 1 --num-records 300 --warmup-records 50 --timeout 60"
        second = f"--against {cluster.bootstrap} --against-config {file}"
        both = run(f"bench {short} {second} --html {html}")
        assert len(both["clusters"]) == 2 and "sasl" not in json.dumps(both)
        for found in both["clusters"]:
            assert {found[x]["records"] for x in ("produce", "consume", "latency")} == {300}
            assert found["latency"]["unread"] == 0 < found["latency"]["end_to_end_ms"]["p50"]
        assert "Latency: end to end" in html.read_text()

        run("topic create orders")
        run(f"bench {short} --topic orders --write --throughput -1")
        for _ in range(2):  # reading adds nothing
            (found,) = run("bench --topic orders --rounds 1 --duration 1h")["clusters"]
            assert (found["produce"], found["consume"]["records"]) == (None, 1 + 50 + 300)

        line = f"bench --throughput 50 --duration 1h -b {cluster.bootstrap} --client-config {file}"
        arguments = [sys.executable, "-m", "cli.main", *line.split()]
        with subprocess.Popen(arguments, cwd=ROOT, stderr=subprocess.PIPE, text=True) as process:
            try:
                assert any("records so far" in each for each in process.stderr)
                process.send_signal(signal.SIGINT)
                assert process.wait(COMMAND_S) == ExitCode.INTERRUPTED, process.stderr.read()
            finally:
                process.kill()
        assert [each["name"] for each in run("topic list")] == ["orders"]
