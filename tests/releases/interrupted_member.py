"""A program for release 0.11.0, whose write of the log is interrupted by KeyboardInterrupt.

    interrupted_member.py FOLDER ENDING MEMBERS PUTS VALUE_BYTES

It runs the members in FOLDER/0, FOLDER/1 and so on, prints each acknowledged key, and interrupts
the put after the first PUTS.
"""

import os
import socket
import sys
from contextlib import ExitStack

import trio

import raftlog
from metadata.host.opening import open_store
from metadata.store.member import StoreLimits
from raftlog.wal.wal import Wal

SMALL_FILES = StoreLimits(quota_bytes=16 << 20)


def interrupt_next_write(folder: str, ending: str) -> None:
    """Interrupt when the first member's next put is written: when the system call returns (a
    number is then skipped), or a few lines later (the records are then repeated)."""
    pwritev, account = os.pwritev, Wal._account

    def interrupted_pwritev(descriptor, buffers, offset):
        written = pwritev(descriptor, buffers, offset)
        if b"unacknowledged" in b"".join(buffers):
            os.pwritev = pwritev
            raise KeyboardInterrupt
        return written

    def interrupted_account(wal, segment, size):
        is_first_member = str(wal._fs.root) == f"{folder}/0"
        if is_first_member and b"unacknowledged" in b"".join(wal._payloads):
            Wal._account = account
            raise KeyboardInterrupt
        account(wal, segment, size)

    if ending == "skipped":
        os.pwritev = interrupted_pwritev
    else:
        Wal._account = interrupted_account


def free_addresses(count: int) -> list[str]:
    with ExitStack() as held:
        probes = [held.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{probe.getsockname()[1]}" for probe in probes]


async def main(folder: str, ending: str, members: int, puts: int, value_bytes: int) -> None:
    addresses = free_addresses(members)

    def member(number: int):
        directory = f"{folder}/{number}"
        return open_store(directory, addresses[number], addresses, limits=SMALL_FILES, timeout=60)

    async def follow(number: int) -> None:
        async with member(number):
            await trio.sleep_forever()

    async with trio.open_nursery() as nursery:
        for number in range(1, members):
            nursery.start_soon(follow, number)
        async with member(0) as store:
            for number in range(puts):
                await store.put(f"key-{number}", f"key-{number}".ljust(value_bytes))
                print(f"key-{number}", flush=True)
            interrupt_next_write(folder, ending)
            await store.put("unacknowledged", "x" * value_bytes)
            await trio.sleep_forever()


if __name__ == "__main__":
    assert raftlog.__version__ == "0.11.0"
    trio.run(main, *sys.argv[1:3], *map(int, sys.argv[3:]))
