"""The limits of memory and of threads, as the machine states them."""

import threading
from collections.abc import Callable
from pathlib import Path

import pytest
import trio

from partitions.broker.server.host.machine_limits import MIB, memory_limit, unsynced_bytes_max
from raftlog.errors import Misconfigured
from raftlog.host.threads import in_thread


def machine(root: Path, cgroups: str, files: dict[str, object]) -> Path:
    contents = {f"sys/fs/cgroup/{name}": content for name, content in files.items()}
    for name, content in {"proc/self/cgroup": cgroups, **contents}.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(f"{content}\n")
    return root


@pytest.mark.parametrize(
    ("cgroups", "files"),
    [
        ("0::/", {"memory.max": 512 * MIB}),
        ("0::/a/b", {"a/b/memory.max": "max", "a/memory.max": 512 * MIB, "memory.max": 900 * MIB}),
        ("0::/a", {"a/memory.max": 900 * MIB, "a/memory.high": "max", "memory.high": 512 * MIB}),
        ("5:cpu:/x\n4:memory:/not/mounted\n0::/", {"memory/memory.limit_in_bytes": 512 * MIB}),
    ],
)
def test_the_lowest_limit_of_the_cgroups_counts(
    tmp_path: Path, cgroups: str, files: dict[str, object]
) -> None:
    limit = memory_limit(machine(tmp_path, cgroups, files))
    assert (limit.budget_bytes, limit.replicas) == (32 * MIB, 8192)
    assert limit.name.endswith("of 512 MiB")
    assert unsynced_bytes_max(tmp_path) == 16 * MIB


def test_without_cgroups_the_settings_count(tmp_path: Path) -> None:
    assert memory_limit(tmp_path).budget_bytes > 1 << 40


def test_too_little_memory_is_refused_by_name(tmp_path: Path) -> None:
    with pytest.raises(Misconfigured, match=r"memory\.max of 60 MiB is too low.* 4 MiB"):
        memory_limit(machine(tmp_path, "0::/", {"memory.max": 60 * MIB}))


async def test_a_call_without_a_thread_is_an_error_with_the_name_of_the_limit(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def refuse(_: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    done = threading.Event()

    async def occupy_all_threads(call: Callable[[], bool]) -> None:
        async with trio.open_nursery() as nursery:
            for _ in range(100):
                nursery.start_soon(in_thread, call, trio.CapacityLimiter(1))

    monkeypatch.setattr(threading.Thread, "start", refuse)
    try:
        with pytest.raises(ExceptionGroup) as caught:
            await occupy_all_threads(done.wait)
    finally:
        done.set()
    assert all("ulimit -u" in str(error) for error in caught.value.exceptions)
