"""tooz's own tests of a driver, against three members of ours."""

import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
import tooz
from tooz import coordination

import metadata.blocking
from raftlog import free_ports
from tests.kits.live.waiting import wait_for

SUITE = ("tooz.tests.test_coordination", "tooz.tests.test_partitioner")
TIMEOUT_S = 300
NOT_FOR_THIS_DRIVER = {
    "Test not applicable (heartbeating not required)",
    "This driver is not based on timeout",
    "This test only works with coordinators that have the ability to destroy groups.",
    "not implemented",  # get_member_info
    "shared locks are not supported",
}


@pytest.mark.soak
def test_the_driver_passes_the_suite_of_tooz(tmp_path: Path) -> None:
    addresses = [f"127.0.0.1:{port}" for port in free_ports.pick(3)]

    def start(address: str) -> metadata.blocking.Store:
        return metadata.blocking.open(tmp_path / address, address, addresses, secret="sesame")

    with ExitStack() as stack, ThreadPoolExecutor(len(addresses)) as pool:
        for member in pool.map(start, addresses):  # each waits for the others
            stack.enter_context(member)
        run = subprocess.run(
            [
                sys.executable,
                "-m",
                "pytest",
                "-q",
                "-rs",
                "-p",
                "no:cacheprovider",
                "--pyargs",
                *SUITE,
            ],
            cwd=tmp_path,
            env={**os.environ, "TOOZ_TEST_URL": f"quorate://{','.join(addresses)}?secret=sesame"},
            stdout=subprocess.PIPE,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
    print(run.stdout)
    assert run.returncode == 0
    assert set(re.findall(r"^SKIPPED .*?\.py:\d+: (.*)$", run.stdout, re.M)) <= NOT_FOR_THIS_DRIVER


def test_a_block_whose_lock_was_lost_raises(tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_ports.pick(1)[0]}"
    with metadata.blocking.open(tmp_path, address, secret="sesame"), ExitStack() as stack:
        coordinator = coordination.get_coordinator(f"quorate://{address}?secret=sesame", b"me")
        coordinator.start()
        stack.callback(coordinator.stop)
        lock = coordinator.get_lock(b"job")
        with pytest.raises(tooz.ToozError, match="was lost"), lock:
            lock.break_()
        with lock:
            assert lock.release()


def test_a_member_whose_lease_was_lost_joins_its_groups_again(tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_ports.pick(1)[0]}"
    with metadata.blocking.open(tmp_path, address) as store, ExitStack() as stack:
        url = f"quorate://{address}?membership_timeout=4&lock_timeout=60"
        coordinator = coordination.get_coordinator(url, b"me")
        coordinator.start()
        stack.callback(coordinator.stop)
        for group in (b"kept", b"left"):
            coordinator.join_group_create(group, {"weight": 1})
        coordinator.update_capabilities(b"kept", {"weight": 2}).get()
        coordinator.leave_group(b"left").get()
        lock = coordinator.get_lock(b"job")
        assert lock.acquire()

        for lease in store.leases():
            store.revoke(lease.id)
        wait_for(lambda: coordinator.get_members(b"kept").get(), TIMEOUT_S, "the member")
        assert coordinator.get_member_capabilities(b"kept", b"me").get() == {"weight": 2}
        assert not coordinator.get_members(b"left").get()
        assert not lock.is_still_owner()
