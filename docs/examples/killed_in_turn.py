"""Three processes share a dictionary and a lock, and are killed one after the other (kill -9).
Acknowledged writes are recorded in a file. At the end, each process prints how many it lacks.

    python killed_in_turn.py                    # with quorate
    ENGINE=pysyncobj python killed_in_turn.py   # with PySyncObj's engine"""

import os
import sys
import time
from contextlib import suppress
from fcntl import LOCK_EX, LOCK_NB, flock
from pathlib import Path
from subprocess import Popen
from tempfile import mkdtemp

if os.environ.get("ENGINE") == "pysyncobj":
    from pysyncobj import SyncObj, SyncObjConf, SyncObjException
    from pysyncobj.batteries import ReplDict, ReplLockManager
else:
    from quorate.store.syncobj import SyncObj, SyncObjConf, SyncObjException
    from quorate.store.syncobj.batteries import ReplDict, ReplLockManager

ADDRESSES = os.environ.get("MEMBERS", "127.0.0.1:7221 127.0.0.1:7222 127.0.0.1:7223").split()
NOTED = Path("acknowledged")


def write(key: str, values: ReplDict, locks: ReplLockManager) -> None:
    values.set(key, "", sync=True, timeout=5)
    with NOTED.open("a") as file:
        file.write(f"{key}\n")
    if locks.tryAcquire("lock", sync=True, timeout=5):
        with open("held", "w") as held:
            flock(held, LOCK_EX | LOCK_NB)  # fails if two processes hold the lock
            time.sleep(0.005)
        locks.release("lock", sync=True, timeout=5)


def member(number: int) -> None:
    values, locks = ReplDict(), ReplLockManager(autoUnlockTime=3)
    conf = SyncObjConf(journalFile=f"journal-{number}", fullDumpFile=f"dump-{number}")
    SyncObj(ADDRESSES[number], ADDRESSES, conf, [values, locks])
    while not Path("enough").exists():
        with suppress(SyncObjException):  # the write was not acknowledged
            write(f"{number} {time.time()}", values, locks)
    values.set(f"end of {number}", "", sync=True)
    while not all(f"end of {each}" in values for each in range(3)):
        time.sleep(0.01)
    lost = [key for key in NOTED.read_text().splitlines() if key not in values]
    print(f"process {number}: {len(values)} written, {len(lost)} lost", flush=True)
    Path(f"ended-{number}").touch()
    while len([*Path().glob("ended-*")]) < 3:  # the others may need this member
        time.sleep(0.1)


def wait_for_writes(*numbers: int) -> None:
    before = NOTED.stat().st_size
    while any(NOTED.read_text()[before:].count(f"{each} ") < 20 for each in numbers):
        time.sleep(0.1)


if len(sys.argv) > 1:
    member(int(sys.argv[1]))
else:
    os.chdir(mkdtemp())
    NOTED.touch()
    began = time.time()
    members = [Popen([sys.executable, __file__, str(number)]) for number in range(3)]
    for killed in range(3):
        wait_for_writes(0, 1, 2)
        members[killed].kill()
        wait_for_writes(*{0, 1, 2} - {killed})
        members[killed] = Popen([sys.executable, __file__, str(killed)])
    wait_for_writes(0, 1, 2)
    Path("enough").touch()
    for each in members:
        each.wait()
    print(f"{time.time() - began:.0f} seconds")
