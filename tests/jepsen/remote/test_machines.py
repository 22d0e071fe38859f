"""Nodes, files and links on machines with a real sshd."""

import os
import subprocess
from contextlib import contextmanager

import asyncssh
import pytest

from jepsen.clients.client import Unsuitable
from jepsen.links.links import CLIENT
from jepsen.remote.logins import SshLogin
from jepsen.remote.machines import open_machines
from tests.jepsen.remote.service import Service
from tests.kits.live.waiting import wait_for
from tests.kits.programs.sshd import PATIENCE_S

FOREIGN = """nft add table inet theirs
nft 'add chain inet theirs input { type filter hook input priority 0; }'"""
WORDS = ["a b", "$(touch x)", "`id`", "it's", '"', "*", "line\nbreak", "ü", "", ";"]


@contextmanager
def serving(cluster, effects=(), words=(), **options):
    ssh = cluster.ssh(**options)
    with open_machines(ssh, effects) as links:
        service = Service(cluster.home / "store/system/run", links, list(cluster.addresses))
        service.words = words
        try:
            service.start()
            yield service
        finally:
            service.stop()


def states(cluster, node):
    """Of the service and its child, in another session."""
    processes = cluster.processes(node).values()
    return [state for state, command in processes if "service.py" in command or "sleep" in command]


def test_a_node_is_started_paused_killed_and_cleaned_up(machine):
    with serving(machine, words=WORDS, user="guest") as service:
        assert service.answer(1) == "node 1"
        service.pause(1)
        assert (states(machine, 1), service.process_state(1)) == (["T", "T"], "paused")
        service.heal()
        assert (service.answer(1), service.process_state(1)) == ("node 1", "running")
        service.kill(1)
        assert (states(machine, 1), service.ended()) == ([], [])
        (service.directory / "1/word").write_text("changed")
        service.heal()
        assert wait_for(lambda: service.answer(1), PATIENCE_S, "the restart") == "changed"
        first = min(pid for pid, (_, line) in machine.processes(1).items() if "service.py" in line)
        machine.run(1, f"kill -9 {first}")
        assert wait_for(service.ended, PATIENCE_S, "the end") == [(1, "ended with exit code -9")]
        assert service.clocks.prepare() == "only on this machine"
    assert (service.directory / "1.log").read_text() == f"arguments {WORDS}\n" * 2
    assert (service.directory / "1-own.log").read_text() == "started\n" * 2
    assert machine.traces(1) == []


def connects(cluster, one, address, port):
    """The kernels answer at once, if at all."""
    probe = f"import socket; print(socket.socket().connect_ex(({address!r}, {port})) == 0)"
    command = [*cluster.switch.enter(one), "python3", "-ISc", probe]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        return process.communicate(timeout=PATIENCE_S)[0] == "True\n"


def test_cuts_are_counted_and_spare_ssh_and_the_rules_of_others(pair):
    pair.run(2, FOREIGN)
    before = pair.run(2, "nft list ruleset")
    with serving(pair, ["cut"], user="admin") as service:
        links, second = service.links, pair.addresses[2]
        datagram = f"bash -c 'echo > /dev/udp/{second}/9'"
        links.disturb("cut", [(1, 2)])
        pair.run(1, datagram)
        assert [links.hits("cut", [link]) for link in [(1, 2), (2, 1), (CLIENT, 2)]] == [1, 0, 0]
        assert service.answer(2) == "node 2"
        for link in (CLIENT, 2), (2, CLIENT):
            links.disturb("cut", [(1, 2), (2, 1), link])
            assert service.answer(2, 0.1) == ""
            assert links.hits("cut", [link]) > 0
            assert service.process_state(2) == "running"
        assert connects(pair, 1, second, 22)
        links.disturb("cut", [])
        links.disturb("loss", [(1, 2)])
        pair.run(1, f"bash -c 'for each in $(seq 200); do echo > /dev/udp/{second}/9; done'")
        assert 20 < links.hits("loss", [(1, 2)]) < 110
        links.disturb("loss", [])
        assert service.answer(2) == "node 2"
        assert connects(pair, 1, second, service.clients[2])
        assert links.hits("cut", [(1, 2)]) == 1
        links.disturb("cut", [(1, 2)])
    assert pair.run(2, "nft list ruleset") == before
    assert pair.traces(1) == pair.traces(2) == []


def refusal(ssh, effects=()):
    with pytest.raises(Unsuitable) as caught, open_machines(ssh, effects):
        pass
    return str(caught.value)


def test_logins_that_fail_get_a_sentence(machine):
    address, other = machine.addresses[1], asyncssh.generate_private_key("ssh-ed25519")
    file = machine.home / "other"
    other.write_private_key(file)
    assert refusal(machine.ssh(key=file)).startswith(f"{address}: it refuses the key {file}")
    other.write_private_key(file, "pkcs8-pem", passphrase="secret")
    assert "use ssh-add" in refusal(machine.ssh(key=file))
    assert refusal(machine.ssh(port=23)) == f"{address}: unreachable: Connection refused"
    for text in "", f"{address} {other.export_public_key().decode()}":
        machine.keys.known_hosts.write_text(text)
        assert "its host key is not the one in ~/.ssh/known_hosts" in refusal(machine.ssh())
    machine.keys.known_hosts.unlink()
    assert "its host key" in refusal(machine.ssh())
    assert machine.traces(1) == []


@pytest.mark.soak
def test_what_a_machine_lacks_gets_a_sentence(pair):
    first, second = pair.addresses.values()
    assert "sudo: a password is required" in refusal(pair.ssh(user="guest"), ["cut"])
    assert "--sudo needs" in refusal(pair.ssh(user="guest", sudo=True))
    assert "no directory can be made in /absent" in refusal(pair.ssh(directory="/absent"))
    assert "has the address of another node" in refusal(pair.ssh(1, 1), ["cut"])
    pair.run(2, "mount --bind /dev/null $(command -v nft)")
    assert refusal(pair.ssh(), ["cut"]).startswith(f"{second}: nft is not installed")
    pair.run(2, "umount $(grep -o '/[^ ]*/nft' /proc/mounts)")
    pair.run(2, FOREIGN + f"; nft add rule inet theirs input ip saddr {first} reject")
    assert f"of {second}. The nodes use TCP ports" in refusal(pair.ssh())
    pair.run(2, "nft add rule inet theirs input tcp dport != 22 reject")
    assert refusal(pair.ssh()).startswith(f"{second}: clients do not reach")
    pair.run(2, "nft add rule inet theirs input tcp dport 22 drop")
    assert f"{second}: no login within 1 s" in refusal(pair.ssh(2, timeout_s=1))
    pair.run(1, "mount --bind /dev/null $(realpath $(PATH=/usr/bin command -v python3))")
    assert "python3" in refusal(pair.ssh(1))
    assert pair.traces(1) == pair.traces(2) == []


@pytest.mark.soak
def test_programs_and_files_are_found_uploaded_or_named(machine):
    tools, directory = machine.home / "my tools", machine.home / "store/system/run"
    tools.mkdir()
    script, data = tools / "ours", tools / "data"
    script.write_text('#!/bin/sh\nid -un; wc -c < "$1"; mkdir logs; echo last > logs/a\n')
    script.chmod(0o755)
    data.write_bytes(os.urandom(1_500_000))
    with open_machines(machine.ssh(user="admin", sudo=True, keeps_data=True)) as links:
        host = links.host(1, directory)
        assert host.has("sh") and not host.has("ours")
        assert host.execute([str(tools / "echo"), "by name"]) == (0, "by name\n")
        with pytest.raises(Unsuitable, match="has no ours: install it there"):
            host.execute([str(script)])
        with pytest.raises(Unsuitable, match="add --upload"):
            host.execute(["sh", str(script)])
        host.upload(tools)
        assert host.execute([str(script), str(data)]) == (0, "root\n1500000\n")
        host.collect(f"{directory}/logs/*")
        host.close()
    assert (directory / "1-logs-a").read_text() == "last\n"
    (kept,) = machine.traces(1)
    assert machine.run(1, f"cat /var/tmp/{kept}/logs/a") == "last\n"


@pytest.mark.soak
def test_the_agent_the_configuration_and_unchecked_hosts(machine, monkeypatch, tmp_path):
    address, keys = machine.addresses[1], machine.keys
    (machine.home / ".ssh/config").write_text(
        f"Host n1\nHostName {address}\nUser guest\nPort 2222\n"
    )
    ssh = machine.ssh(user=None)._replace(logins=[SshLogin("n1")])
    monkeypatch.setenv("SSH_AUTH_SOCK", str(tmp_path / "a"))
    with subprocess.Popen(["ssh-agent", "-Da", "a"], cwd=tmp_path, stdout=subprocess.PIPE) as agent:
        try:
            agent.stdout.readline()
            subprocess.run(["ssh-add", "-q", keys.file], check=True)
            keys.file.unlink()
            with open_machines(ssh) as links:
                assert links.address(1) == address
                _, said = links.host(1, machine.home / "store").execute(
                    ["sh", "-c", "id -un; echo $SSH_CLIENT"]
                )
                assert said.split()[::3] == ["guest", "2222"]
            keys.known_hosts.unlink()
            with open_machines(ssh._replace(checks_host_keys=False)) as links:
                assert links.address(1) == address
        finally:
            agent.terminate()
