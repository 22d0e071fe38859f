"""Moves a program's state from PySyncObj to this package."""

import os
from concurrent.futures import Future, wait
from typing import Any, Final

from pysyncobj import SyncObj as Original

from metadata.input import files
from metadata.syncobj import state_file, states
from metadata.syncobj.objects import named
from metadata.syncobj.syncobj import SyncObj
from raftlog.disk.fs import OsFileSystem, replace_file

STATE: Final = files.FileKind("an exported state", 2048 * files.MIB)
STUCK_S: Final = 10.0
"""If the program does not tick for this many seconds, `export` reads its state directly."""


def export(program: Any, path: str | os.PathLike[str]) -> None:
    """Write the state of a program and its objects to a file, for `restore`.

    The program may run on PySyncObj, and may be stuck because a method raised. Stop its calls
    first: later ones are not in the file. Raises TypeError with the attribute's name for state that
    cannot be replicated here.
    """
    taken: Future[bytes] = Future()

    def take() -> None:
        if not taken.done():
            try:
                taken.set_result(_content(program))
            except Exception as error:
                taken.set_exception(error)

    if program.tick_thread_alive():  # the thread that changes the state
        program.addOnTickCallback(take)
        wait([taken], STUCK_S)
        program.removeOnTickCallback(take)
    take()
    content = taken.result()
    path = files.expanded(path).resolve()
    replace_file(OsFileSystem(path.parent), path.name, content)


def _content(program: Any) -> bytes:
    found = {"self": _own_state(program)}
    for name, each in named(program._SyncObj__consumers).items():
        found[name] = each._serialize()
    seen = set[int]()
    for name, state in found.items():
        states.check(name, state, seen)
    return state_file.encode(program.getCodeVersion(), found)


def _own_state(program: Any) -> dict[str, Any]:
    if isinstance(program, Original):
        own = program._SyncObj__properies
        return {name: value for name, value in vars(program).items() if name not in own}
    state: dict[str, Any] = program._serialize()
    return state


def restore(program: SyncObj, path: str | os.PathLike[str], timeout: float | None = None) -> None:
    """Replace the state of a program and its objects, on all members, with a file from `export`.

    Call it once, in one process, before the others call any method. It waits until a majority is
    running. Raises ValueError, OSError, and SyncObjException if a part of the file takes more than
    `timeout` seconds.
    """
    with files.expanded(path).open("rb") as file:
        content = files.read_bytes(file, STATE, lambda head: head.startswith(state_file.MAGIC))
    program._replace_state(content, timeout)
