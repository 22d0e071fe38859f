"""The store's examples in docs/examples: three processes of each, and each is killed in turn."""

import queue
import re
import runpy
import signal
import subprocess
import sys
from collections import Counter
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from urllib.error import URLError
from urllib.request import Request, urlopen

import pytest

from metadata import LeaseLost, LeaseNotFound, blocking
from raftlog import free_ports
from tests.kits.live.example import EXAMPLES, PATIENCE_S, Example, ended
from tests.kits.live.waiting import wait_for

NUMBERS = (0, 1, 2)
LINES_BELOW = 80
WHOLE_S = 120.0
"""For a program that kills its members one after the other: 11 s on two idle cores."""


def addresses() -> list[list[str]]:
    """For each of three members: its own address, and the others'."""
    three = [f"127.0.0.1:{port}" for port in free_ports.pick(len(NUMBERS))]
    return [[own, *(each for each in three if each != own)] for own in three]


@pytest.mark.soak
def test_a_service_is_registered_while_it_lives(tmp_path: Path) -> None:
    names = ["api", "mail", "shop"]
    members = addresses()

    def start(number: int) -> Example:
        arguments = names[number], *members[number]
        return Example("service_registry.py", tmp_path, *arguments)

    services = {number: start(number) for number in NUMBERS}
    with ended(services):
        for killed in NUMBERS:
            for service in services.values():
                service.wait_for_line("up: api mail shop")
            services.pop(killed).kill()
            for service in services.values():
                service.wait_for_line(
                    f"up: {' '.join(names[number] for number in sorted(services))}"
                )
            services[killed] = start(killed)


@pytest.mark.soak
def test_one_process_schedules_and_another_goes_on(tmp_path: Path) -> None:
    members = addresses()
    lines: queue.SimpleQueue[str] = queue.SimpleQueue()

    def start(number: int) -> Example:
        return Example("one_scheduler.py", tmp_path, *members[number], lines=lines)

    def next_report() -> tuple[int, int]:
        while True:
            line = lines.get(timeout=PATIENCE_S)
            if found := re.fullmatch(r"report (\d+) by process (\d+)", line):
                return int(found[1]), int(found[2])

    schedulers = {number: start(number) for number in NUMBERS}
    with ended(schedulers):
        last = 0
        for _ in NUMBERS:
            running = {each.process.pid: number for number, each in schedulers.items()}
            heard = 0
            while heard < 3:
                report, process = next_report()
                assert report > last, "a report was written twice"
                last = report
                heard += process in running  # else it was printed before the kill
            killed = running[process]
            schedulers[killed].kill()
            schedulers[killed] = start(killed)
        assert next_report()[0] > last


@pytest.mark.soak
def test_flags_change_in_all_processes(tmp_path: Path) -> None:
    members = addresses()
    web = free_ports.pick(len(NUMBERS))

    def start(number: int) -> Example:
        arguments = str(web[number]), *members[number]
        return Example("feature_flags.py", tmp_path, *arguments)

    def ask(number: int, path: str, body: bytes | None = None) -> str:
        url = f"http://127.0.0.1:{web[number]}/{path}"
        wanted = Request(url, body, method="PUT" if body else "GET")
        with urlopen(wanted, timeout=PATIENCE_S) as answer:
            return str(answer.read().decode())

    def shows(number: int, path: str, text: str) -> bool:
        try:
            return text in ask(number, path)
        except URLError:
            return False  # it is starting

    def wait_for_text(path: str, text: str) -> None:
        """In what each of them answers."""
        for number in NUMBERS:
            wait_for(partial(shows, number, path, text), PATIENCE_S, f"{text!r} from {number}")

    programs = {number: start(number) for number in NUMBERS}
    with ended(programs):
        wait_for_text("", "the old design")
        assert ask(0, "flags/new-design", b"on") == "written\n"
        wait_for_text("", "the new design")
        for killed in NUMBERS:
            programs.pop(killed).kill()
            assert ask((killed + 1) % 3, f"flags/without-{killed}", b"yes") == "written\n"
            programs[killed] = start(killed)
            wait_for_text("", "the new design")
            wait_for_text("flags", f"without-{killed}")


@pytest.mark.soak
def test_a_program_for_pysyncobj_loses_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("MEMBERS", " ".join(addresses()[0]))
    program = Example("killed_in_turn.py", tmp_path)
    with ended({0: program}):
        assert program.process.wait(WHOLE_S) == 0  # it prints its lines at the end
        for _ in NUMBERS:
            assert program.line().endswith(" 0 lost")


MEMBER = """
import errno, os, sys, threading
from metadata import blocking
from raftlog.disk import fs

def write_at(*arguments, write=fs.write_at):
    if os.path.exists(sys.argv[1] + ".full"):
        raise OSError(errno.ENOSPC, "No space left on device")
    return write(*arguments)

fs.write_at = write_at
blocking.open(sys.argv[1], sys.argv[2], sys.argv[3:])
threading.Event().wait()
"""
"""A member whose disk is full while the file DIRECTORY.full exists."""


@pytest.mark.live
@pytest.mark.guard
def test_discovery_outlasts_a_killed_a_frozen_and_a_full_member(tmp_path: Path) -> None:
    members, lines, shown = addresses(), queue.SimpleQueue(), {}
    everyone = ",".join(members[0])

    def start(number):
        command = [sys.executable, "-c", MEMBER, tmp_path / str(number), *members[number]]
        process = stack.enter_context(subprocess.Popen(command))
        stack.callback(process.kill)
        return process

    def until(services, primary=""):
        while not (shown.get(False, "").startswith(services) and primary in shown.get(True, "")):
            line = lines.get(timeout=WHOLE_S)
            assert "Traceback" not in line
            if line.startswith(("up:", "last known:", "primary:")):
                shown[line.startswith("primary:")] = line

    def shows_a_change(step):
        client.put("services/other", step)
        until(f"up: api:1 {step}", "api")

    with ExitStack() as stack:
        processes = [start(number) for number in NUMBERS]
        client = stack.enter_context(blocking.connect(everyone, timeout=WHOLE_S))
        stack.callback(
            Example("discovery.py", tmp_path, everyone, "api", "api:1", lines=lines).kill
        )
        shows_a_change("healthy")

        processes[0].send_signal(signal.SIGSTOP)
        shows_a_change("frozen")
        processes[0].send_signal(signal.SIGCONT)

        (tmp_path / "1.full").touch()
        shows_a_change("full")

        processes[2].kill()
        until("last known:")
        (tmp_path / "1.full").unlink()
        shows_a_change("killed")

        client.put("primary/next", "other", lease=client.grant(600))
        if (leader := client.leader("primary")).value == b"api":
            client.delete(leader.key)
        until("up: api:1 killed", "other")


@pytest.mark.live
@pytest.mark.parametrize("program", ["shards.py", "shards_in_threads.py"])
def test_shards_are_shared_evenly(member, tmp_path, program):
    def shares():
        found = [store.leader(f"indexer/shards/{shard}") for shard in range(12)]
        return Counter(each and each.value.decode() for each in found)

    workers = {}
    with blocking.connect(member) as store, ended(workers):
        for name in "abc":
            workers[name] = Example(program, tmp_path, member, name)
        wait_for(lambda: shares() == dict.fromkeys("abc", 4), WHOLE_S, "three shares")

        workers.pop("a").kill()
        for each in store.leases():  # The survivors have to start again too.
            with suppress(LeaseNotFound):
                store.revoke(each.id)
        wait_for(lambda: shares() == dict.fromkeys("bc", 6), WHOLE_S, "two shares")


def test_a_reader_sees_all_old_keys_or_all_new_ones(member):
    example = runpy.run_path(str(EXAMPLES / "replace_keys.py"))
    old, new = ({b"%b%d" % (name, n): name for n in range(300)} for name in (b"old", b"new"))

    def replace(values, lost_at=None):
        def txn(*arguments):
            seen.append(example["read"](store))
            if len(seen) == lost_at:
                store.delete(store.leader("writer").key)
            return store.txn(*arguments)

        seen, writer = [], store.namespace("")
        writer.txn = txn
        example["replace"](writer, {key.decode(): value for key, value in values.items()})
        return seen

    with blocking.connect(member) as store:
        assert replace(old) == [{}] * 4
        with pytest.raises(LeaseLost):
            replace({b"lost%d" % n: b"" for n in range(300)}, lost_at=4)
        assert replace(new) == [old] * 4
        assert (example["read"](store), store.count()) == (new, 301)


def test_they_are_short() -> None:
    assert len((EXAMPLES / "discovery.py").read_text().splitlines()) <= 50
    for example in EXAMPLES.glob("*.py"):
        assert len(example.read_text().splitlines()) < LINES_BELOW, example.name
