"""Explains why a worker's command cannot start.

The operating system's errors mislead: for a script with CRLF line endings, it reports that there is
no such file.
"""

import errno
import os
import shutil

from partitions.clients.tools.errors import Failed

_SHORTAGES = (errno.EAGAIN, errno.ENOMEM, errno.EMFILE, errno.ENFILE, errno.ETXTBSY)
_FIRST_LINE_BYTES = 512


class CannotStart(Failed):
    """A worker's command could not be started, which is not the fault of the message.

    `temporary` is true if this machine is short of a resource such as processes or memory, so that
    a later attempt may succeed.
    """

    def __init__(self, message: str, *, temporary: bool = False) -> None:
        super().__init__(message)
        self.temporary = temporary


def cannot_start(program: str, error: OSError) -> CannotStart:
    """Convert the OSError from starting `program` into a CannotStart that names the real cause."""
    if error.errno in _SHORTAGES:
        reason = "too many processes" if error.errno == errno.EAGAIN else error.strerror
        return CannotStart(f"cannot run {program}: {reason}", temporary=True)
    reason = {
        errno.ENOEXEC: "it is not a program for this machine; a script begins with a line such as "
        "#!/bin/sh, without a byte order mark",
        errno.ENOENT: "its interpreter or loader does not exist",
    }.get(error.errno or 0, error.strerror)
    return CannotStart(obstacle(program) or f"cannot run {program}: {reason}")


def obstacle(program: str) -> str | None:
    """Inspect the program's file, and return why it certainly cannot start, or None if it may
    start."""
    path = shutil.which(program)
    if path is None:
        if os.sep in program and os.path.isfile(program):
            return f"cannot run {program}: it is not executable; chmod +x changes that"
        return f"there is no command {program}"
    try:
        with open(path, "rb") as file:
            line = file.readline(_FIRST_LINE_BYTES)
    except OSError:
        return None  # programs need not be readable
    reason = _of_interpreter(line[2:]) if line.startswith(b"#!") else None
    return reason and f"cannot run {program}: {reason}"


def _of_interpreter(line: bytes) -> str | None:
    words = [os.fsdecode(each) for each in line.split()]
    if not words:
        return "its first line names no interpreter"
    name = os.path.basename(words[0])
    ignores_cr = len(words) > 1 and name.startswith(("perl", "ruby"))
    if line.endswith(b"\r\n") and not ignores_cr:
        return "its lines end with CRLF, as on Windows; save it with LF"
    if not os.path.exists(words[0]):
        return f"its interpreter {words[0]} does not exist"
    if name == "env" and len(words) > 1:
        wanted = words[2] if words[1] == "-S" and len(words) > 2 else words[1]
        is_name = wanted[0] != "-" and not set(wanted) & set("=$'\"\\")
        if is_name and shutil.which(wanted) is None:
            return f"its interpreter {wanted} is not on the PATH"
    return None
