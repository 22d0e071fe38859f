"""The store's locks and semaphores, and the locks of etcd's own client, exclude each other."""

import os
import signal
import subprocess
from contextlib import ExitStack, contextmanager

import pytest

from metadata import Locked, blocking
from tests.kits.live.waiting import wait_for
from tests.kits.store import real_etcd
from tests.metadata.store.host.processes import PATIENCE_S

pytestmark = pytest.mark.live


@contextmanager
def etcdctl_lock(url, marker):
    """Contend for the lock `shop`, and create the file `marker` while holding it."""
    script = f"touch {marker}; sleep {PATIENCE_S:.0f}"
    command = [real_etcd.PROGRAM.with_name("etcdctl"), "--endpoints", url, "lock", "shop"]
    process = subprocess.Popen([*command, "--", "sh", "-c", script], start_new_session=True)
    try:
        yield
    finally:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait(PATIENCE_S)


@pytest.mark.parametrize("limit", [1, 3])
def test_each_waits_for_the_other(limit, tmp_path):
    def is_refused():
        try:
            with store.lock("shop", limit=limit, wait=0.5):
                return False
        except Locked:
            return True

    marker = tmp_path / "held"
    with blocking.open(tmp_path / "store", "127.0.0.1:0") as store, ExitStack() as etcdctl:
        url = store.serve_etcd(0)
        with store.lock("shop", limit=limit):
            etcdctl.enter_context(etcdctl_lock(url, marker))
            wait_for(lambda: store.count(prefix="shop/") == 2, PATIENCE_S, "etcdctl's key")
            assert is_refused() and not marker.exists()
        wait_for(marker.exists, PATIENCE_S, "etcdctl's turn")
        with store.lock("shop/indexer"):
            assert is_refused()
            store.revoke(store.leader("shop").lease)
            assert not is_refused()
