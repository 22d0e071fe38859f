"""Linux's calls for file systems in images: loop devices, mounts, and the shutdown.

Nothing here can outlive the run, even after `kill -9`. Mounts exist only in a mount namespace of
this process and its descendants, a loop device detaches itself when its last user is gone, and the
caller's image needs no name. All failures are OSError.
"""

import ctypes
import errno
import fcntl
import os
import struct
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from pathlib import Path
from typing import Final

from raftlog.system import mount_namespace

BUSY_S: Final = 20.0
POLL_S: Final = 0.02
OPTIONS: Final = b"commit=3600,noauto_da_alloc,noinit_itable,errors=remount-ro"
"""ext4 is not to save what nobody has synced: neither with a periodic commit of its journal, nor
because a file replaces another."""

_CLONE_NEWNS: Final = 0x20000
_MS_REC: Final = 0x4000
_MS_SLAVE: Final = 0x80000
_MNT_DETACH: Final = 2
_UMOUNT_NOFOLLOW: Final = 8
_LOOP_CTL_GET_FREE: Final = 0x4C82
_LOOP_CONFIGURE: Final = 0x4C0A
_LOOP_GET_STATUS64: Final = 0x4C05
_LO_FLAGS_AUTOCLEAR: Final = 4
_LOOP_CONFIG: Final = struct.Struct("=I56xI240x")
"""The image's descriptor and the flags, in `struct loop_config`."""
_LOOP_INFO: Final = struct.Struct("=QQ216x")
"""The image's device and inode, in `struct loop_info64`."""
_EXT4_IOC_SHUTDOWN: Final = 0x8004587D
_NO_LOG_FLUSH: Final = struct.pack("=I", 2)


class MountedImage:
    """The ext4 file system of an image, mounted at `path`."""

    def __init__(self, image: int, path: Path) -> None:
        """Mount the image that is open as the descriptor `image`."""
        _require_own_namespace()
        self._image, self._path = image, path
        with ExitStack() as undo:
            self._name, self._device = _while_busy(lambda: _attach(image))
            undo.callback(os.close, self._device)
            flags = ctypes.c_ulong(0)
            _call("mount", os.fsencode(self._name), bytes(path), b"ext4", flags, OPTIONS)
            undo.pop_all()

    def sync(self) -> None:
        with self._root() as root:
            _call("syncfs", root)

    def shut_down(self) -> None:
        """Stop all writing to the image, so that the unmount drops whatever is only in memory."""
        with self._root() as root:
            fcntl.ioctl(root, _EXT4_IOC_SHUTDOWN, _NO_LOG_FLUSH)

    def unmount(self) -> None:
        """Unmount, and wait until the kernel has let go of the image."""
        _while_busy(lambda: self._unmount(0))
        _while_busy(lambda: os.close(os.open(self._name, os.O_RDONLY | os.O_EXCL)))

    def detach(self) -> None:
        """Unmount at once. A process that has files open keeps them until it exits."""
        self._unmount(_MNT_DETACH)

    def close(self) -> None:
        """Give up the loop device, which is freed as soon as it is not mounted."""
        os.close(self._device)

    def _unmount(self, flags: int) -> None:
        with self._root():
            pass  # This has checked what is mounted there. An open root would be busy.
        _call("umount2", bytes(self._path), flags | _UMOUNT_NOFOLLOW)

    @contextmanager
    def _root(self) -> Iterator[int]:
        """Open the mount point, and check on that descriptor that it is in the image.

        The shutdown works on any ext4 or XFS, also on the machine's own. So a path is not trusted.
        """
        root = os.open(self._path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
        try:
            status = fcntl.ioctl(self._device, _LOOP_GET_STATUS64, bytes(_LOOP_INFO.size))
            image = os.fstat(self._image)
            has_image = _LOOP_INFO.unpack(status) == (image.st_dev, image.st_ino)
            if not has_image or os.fstat(root).st_dev != os.fstat(self._device).st_rdev:
                raise OSError(f"the run's image is no longer mounted at {self._path}")
            yield root
        finally:
            os.close(root)


@cache
def _own_namespace() -> int | None:
    """Move this thread to a new mount namespace for good, and return the namespace's id.

    The threads and processes that it starts from now on are in there too.
    """
    _call("unshare", _CLONE_NEWNS)
    _call("mount", None, b"/", None, ctypes.c_ulong(_MS_REC | _MS_SLAVE), None)
    return mount_namespace()


def _require_own_namespace() -> None:
    if _own_namespace() != mount_namespace():
        raise OSError("this thread is older than the run, and cannot see the run's mounts")


def _attach(image: int) -> tuple[str, int]:
    """Return the name and a descriptor of a new loop device for the image.

    This fails with EBUSY if another process has taken the free device first.
    """
    with open("/dev/loop-control", "rb", buffering=0) as control:
        name = f"/dev/loop{fcntl.ioctl(control, _LOOP_CTL_GET_FREE)}"
    with ExitStack() as undo:
        device = os.open(name, os.O_RDWR)
        undo.callback(os.close, device)
        fcntl.ioctl(device, _LOOP_CONFIGURE, _LOOP_CONFIG.pack(image, _LO_FLAGS_AUTOCLEAR))
        undo.pop_all()
    return name, device


def _while_busy[T](call: Callable[[], T]) -> T:
    deadline = time.monotonic() + BUSY_S
    while True:
        try:
            return call()
        except OSError as error:
            if error.errno != errno.EBUSY or time.monotonic() > deadline:
                raise
        time.sleep(POLL_S)


def _call(name: str, *arguments: object) -> None:
    if getattr(ctypes.CDLL(None, use_errno=True), name)(*arguments):
        number = ctypes.get_errno()
        raise OSError(number, f"{name}: {os.strerror(number)}")
