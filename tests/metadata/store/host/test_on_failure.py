"""A member that ends tells its program. Here it ends because its directory is moved."""

import asyncio
import subprocess
import sys
import threading
from contextlib import ExitStack, suppress
from functools import partial

import pytest
import trio

import metadata
from metadata import Closed, aio, blocking
from raftlog import free_ports

PATIENCE_S = 60


@pytest.fixture
def where(tmp_path):
    return tmp_path / "data", f"127.0.0.1:{free_ports.pick(1)[0]}"


def run_until_failure(loop, where, on_failure):
    async def main():
        api = metadata if loop is trio else aio
        async with api.open(*where, on_failure=on_failure) as store, store.view("a"):
            where[0].rename(where[0].with_name("moved"))
            await loop.sleep(PATIENCE_S)

    loop.run(main if loop is trio else main())


@pytest.mark.parametrize("loop", [trio, asyncio])
def test_a_coroutine_runs_to_its_end_on_the_callers_loop(loop, where):
    told = []

    async def stop(error):
        await loop.sleep(0.1)
        told.append((type(error), threading.current_thread()))

    with pytest.raises(Closed, match="the store has ended"):
        run_until_failure(loop, where, stop)
    assert told == [(Closed, threading.current_thread())]


def test_a_view_tells_why_its_member_has_ended(where):
    with ExitStack() as stack:
        store = stack.enter_context(blocking.open(*where))
        view = stack.enter_context(store.view("a"))
        errors = []
        view_fails = view._fail
        view._fail = lambda error: errors.append(error) or view_fails(error)
        where[0].rename(where[0].with_name("moved"))
        with pytest.raises(Closed, match="the store has ended"):
            list(view.changes(timeout=PATIENCE_S))
        assert all("the store has ended" in str(each) for each in errors)
        with suppress(Closed):
            stack.close()


async def exit_later(error):
    sys.exit(error)


@pytest.mark.parametrize("loop", [trio, asyncio])
@pytest.mark.parametrize("callback", [sys.exit, exit_later])
def test_an_exit_ends_the_programs_loop(loop, where, callback):
    with pytest.raises(SystemExit, match="the store has ended"):
        run_until_failure(loop, where, callback)


def test_a_coroutine_is_refused_without_a_loop(where):
    class Stopper:
        async def __call__(self, error): ...

    for callback in (exit_later, partial(exit_later), Stopper()):
        with pytest.raises(TypeError, match="no loop"):
            blocking.open(*where, on_failure=callback)
    assert not where[0].exists()


def test_the_callback_may_use_and_close_the_store(where):
    done = threading.Event()

    def clean_up(error):
        with pytest.raises(Closed, match="the store has ended"):
            store.get("a")
        stack.close()
        done.set()

    with ExitStack() as stack:
        store = stack.enter_context(blocking.open(*where, on_failure=clean_up))
        stack.enter_context(store.lock("cron"))
        where[0].rename(where[0].with_name("moved"))
        assert done.wait(PATIENCE_S)
    store.close()


@pytest.mark.guard
def test_an_exit_ends_a_program_with_threads_and_a_broken_log(where):
    program = """
import os, sys, threading, structlog
from metadata import blocking
from metadata.store.host import on_failure
on_failure.FINISH_S = 0.1
structlog.configure(processors=[structlog.processors.JSONRenderer()])
sys.stdout.close()
blocking.open(*sys.argv[1:], on_failure=sys.exit).put("a", "1")
os.rename(sys.argv[1], sys.argv[1] + ".old")
threading.Event().wait()
"""
    command = [sys.executable, "-c", program, *where]
    ended = subprocess.run(command, capture_output=True, timeout=PATIENCE_S, check=False)
    assert ended.returncode == 1 and ended.stderr.startswith(b"the store has ended")


@pytest.mark.guard
def test_an_exit_lets_a_program_with_threads_clean_up(where, tmp_path):
    program = """
import os, sys, time
from metadata import blocking
from metadata.store.host import on_failure
on_failure.FINISH_S = 600
with open(sys.argv[3], "w") as file, blocking.open(*sys.argv[1:3], on_failure=sys.exit) as store:
    file.write("buffered")
    os.rename(sys.argv[1], sys.argv[1] + ".old")
    while True:
        store.get("a")
        time.sleep(0.05)
"""
    command = [sys.executable, "-c", program, *where, tmp_path / "results"]
    ended = subprocess.run(command, capture_output=True, timeout=PATIENCE_S, check=False)
    assert ended.returncode == 1
    assert (tmp_path / "results").read_text() == "buffered"
