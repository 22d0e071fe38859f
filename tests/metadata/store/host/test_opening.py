"""Members that meet in one process: what keeps them apart, and what does not."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import pytest
import trio
import trio.testing
from structlog.testing import capture_logs

from metadata.store.errors import NotAMember, Unavailable
from metadata.store.host.client import connect
from metadata.store.host.opening import open_store
from metadata.store.values import MemberStatus
from raftlog import free_ports
from raftlog.addresses import split
from raftlog.errors import Misconfigured


@pytest.fixture
def addresses() -> list[str]:
    return [f"127.0.0.1:{port}" for port in free_ports.pick(2)]


def bootstrapped(base: Path) -> list[Path]:
    return list(base.glob("*/meta.properties"))


@asynccontextmanager
async def waiting(directory: Path, addresses: list[str], secret: str = "") -> AsyncIterator[None]:
    """A member of the first address, which may have to wait for the others."""

    async def run() -> None:
        async with open_store(directory, addresses[0], addresses, secret=secret):
            await trio.sleep_forever()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(run)
        await trio.testing.wait_all_tasks_blocked()
        yield
        nursery.cancel_scope.cancel()


async def test_strangers_do_not_keep_members_from_meeting(
    tmp_path: Path, addresses: list[str]
) -> None:
    begun_like_a_hello = b"\0\0\0\x20quorate-store" + bytes(19)
    async with waiting(tmp_path / "1", addresses), AsyncExitStack() as strangers:
        for garbage in (b"GET / HTTP/1.1\r\n\r\n", bytes(100), begun_like_a_hello):
            stranger = await trio.open_tcp_stream(*split(addresses[0]))
            await strangers.enter_async_context(stranger)
            await stranger.send_all(garbage)
        async with open_store(tmp_path / "2", addresses[1], addresses) as store:
            assert await store.put("key", "value")


async def test_members_share_a_secret_with_their_clients(
    tmp_path: Path, addresses: list[str]
) -> None:
    async with (
        waiting(tmp_path / "1", addresses, "secret"),
        open_store(tmp_path / "2", addresses[1], addresses, secret="secret"),
    ):
        async with connect(*addresses, secret="secret") as store:
            assert await store.put("key", "value")
        for secret, reason in (("", "has a secret"), ("other", "a different secret")):
            async with connect(*addresses, secret=secret, timeout=0.1) as store:
                with trio.fail_after(60):
                    while reason not in store.problem:  # noqa: ASYNC110
                        await trio.sleep(0.01)
                with pytest.raises(Unavailable, match=reason):
                    await store.put("key", "value")


async def test_members_with_other_secrets_found_no_store(
    tmp_path: Path, addresses: list[str]
) -> None:
    with capture_logs() as logs, trio.fail_after(10):
        async with (
            waiting(tmp_path / "1", addresses, "secret"),
            waiting(tmp_path / "2", addresses[::-1], "other"),
        ):
            # A member that stops in the middle of a greeting is refused for another reason.
            while sum("a different secret" in line.get("reason", "") for line in logs) < 6:  # noqa: ASYNC110
                await trio.sleep(0.01)
    assert not bootstrapped(tmp_path)


async def test_a_member_does_not_join_another_store(tmp_path: Path, addresses: list[str]) -> None:
    async with open_store(tmp_path / "1", addresses[0]):
        with pytest.raises(NotAMember):
            async with open_store(tmp_path / "2", addresses[1], addresses):
                pass


async def test_the_last_member_stays(tmp_path: Path, addresses: list[str]) -> None:
    async with open_store(tmp_path / "1", addresses[0]) as store:
        await store.add_member(addresses[1])
        alone = MemberStatus(1, addresses[0], votes=True, leads=True, reachable=True)
        expected = MemberStatus(2, addresses[1], votes=False, leads=False, reachable=False)
        assert await store.members() == [alone, expected]
        with pytest.raises(Unavailable, match="no majority"):
            await store.remove_member(addresses[0])
        await store.remove_member(addresses[1])
        assert await store.members() == [alone]
        with pytest.raises(NotAMember):
            await store.remove_member(addresses[1])


async def test_a_directory_at_level_2_has_a_version_that_earlier_releases_refuse(tmp_path) -> None:
    address = f"127.0.0.1:{free_ports.pick(1)[0]}"
    for _ in range(2):
        async with open_store(tmp_path, address) as store:
            await store.update_member(address, address)
        assert "format.version=4" in (tmp_path / "meta.properties").read_text()


async def test_a_single_member_takes_any_free_port(tmp_path):
    for revision in (2, 3):
        async with open_store(tmp_path, "127.0.0.1:0", timeout=60) as store:
            (member,) = await store.members()
            async with connect(member.address, timeout=60) as client:
                assert await client.put("key", "value") == revision
    with pytest.raises(Misconfigured, match="only for a single member"):
        async with open_store(tmp_path, "127.0.0.1:0", [member.address]):
            pass
