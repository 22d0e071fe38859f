"""Copies an adapter's local files to a remote machine, and translates their paths."""

import os
import re
import stat
import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from jepsen.clients.client import Unsuitable
from jepsen.remote.node.agent import PART_BYTES, packed
from raftlog import launcher

OF_THE_RUN: Final = re.compile(r"history\.jsonl|results\.json|[0-9]+\.log")


class Files:
    """Copies files to one remote machine, and maps local paths to remote ones. It raises
    Unsuitable."""

    def __init__(self, call: Callable[..., Any], name: str, here: Path, there: str) -> None:
        """Prepare to copy files to the remote machine `name`. `here` is the test's local directory,
        and `there` its counterpart on that machine. `call` invokes a method of the test's helper
        program there."""
        self._call, self._name, self._here = call, name, here
        self._paths = {str(here): there}
        self._sent: dict[Path, tuple[int, int]] = {}

    def upload(self, path: Path) -> None:
        """Copy a file or directory to the remote machine, unless that was done before. Hidden
        directories, and the directory with the results of earlier tests, are left out."""
        path = path.absolute()
        if self.translate(str(path)) == str(path):
            top, name = self._paths[str(self._here)], Path(os.path.normpath(path)).name
            there = f"{top}/uploads/{len(self._paths)}/{name}"
            self._paths |= {str(path): there, str(path.resolve()): there}
            for each in _below(path, self._is_no_upload):
                self._send(each, translates=False)

    def _is_no_upload(self, path: Path) -> bool:
        store = self._here.parent.parent
        return path.is_dir() and (path.name.startswith(".") or path.resolve() == store)

    def update(self, others: Collection[str]) -> None:
        """Copy the new or changed files of the test's local directory to the remote machine, except
        for the files and folders named in `others`, which belong to other nodes.

        If the node has changed its copy of a file, that change remains until the local file is
        written again.
        """

        def is_left_out(path: Path) -> bool:
            is_foreign = path.name in others or OF_THE_RUN.fullmatch(path.name) is not None
            return path.parent == self._here and is_foreign

        for path in _below(self._here, is_left_out):
            status = path.stat()
            version = (0, 0) if path.is_dir() else (status.st_mtime_ns, status.st_size)
            if path != self._here and self._sent.get(path) != version:
                self._send(path, translates=True)
                self._sent[path] = version

    def erase(self, path: Path) -> None:
        """Delete the machine's copy of a directory."""
        self._call("erase", self.translate(str(path)))
        self._sent = {
            each: sent for each, sent in self._sent.items() if not each.is_relative_to(path)
        }

    def translate(self, text: str) -> str:
        """Replace each local path in the text by the corresponding path on the remote machine."""
        paths = "|".join(map(re.escape, sorted(self._paths, key=len, reverse=True)))
        pattern = rf"(?<![\w.-])(?:{paths})(?![\w.-])"
        return re.sub(pattern, lambda match: self._paths[match[0]], text)

    def command(self, words: Sequence[str]) -> list[str]:
        """Translate a command for the remote machine, where the program is also looked up by name.

        Raise Unsuitable if the program, or a file that an argument names, is missing there.
        """
        ours = launcher.quorate()
        if list(words[: len(ours)]) == ours and self._call("missing", [ours[0], launcher.SCRIPT]):
            words = ["quorate", *words[len(ours) :]]
        program, *arguments = map(self.translate, words)
        names = [program, "python3" if words[0] == sys.executable else os.path.basename(program)]
        found = self._call("which", names)
        if found is None:
            raise Unsuitable(f"{self._name} has no {names[1]}: install it there, in the PATH")
        values = [word.rpartition("=")[2] for word in arguments]
        named = [each for each in values if os.path.isabs(each) and os.path.isfile(each)]
        for path in self._call("missing", named):
            raise Unsuitable(f"{self._name} has no {path}: put it there, or add --upload {path}")
        return [found, *arguments]

    def _send(self, path: Path, *, translates: bool) -> None:
        there = self.translate(str(path))
        try:
            status = path.stat()
            mode = stat.S_IMODE(status.st_mode)
            if path.is_dir():
                self._call("make_directory", there, mode)
                return
            for number, part in enumerate(_parts(path)):
                if translates and status.st_size < PART_BYTES and b"\0" not in part:
                    part = os.fsencode(self.translate(os.fsdecode(part)))
                self._call("write", there, mode, packed(part), number > 0)
        except OSError as error:
            raise Unsuitable(f"cannot copy {path} to {self._name}: {error.strerror}") from error


def _parts(path: Path) -> Iterator[bytes]:
    """Read a file in chunks. An empty file yields one empty chunk, so that it is created too."""
    with path.open("rb") as file:
        yield file.read(PART_BYTES)
        while part := file.read(PART_BYTES):
            yield part


def _below(path: Path, is_left_out: Callable[[Path], bool]) -> Iterator[Path]:
    """Yield the path and everything below it, skipping symbolic links to directories."""
    yield path
    if path.is_dir():
        for each in sorted(path.iterdir()):
            is_plain = each.is_file() or (each.is_dir() and not each.is_symlink())
            if is_plain and not is_left_out(each):
                yield from _below(each, is_left_out)
