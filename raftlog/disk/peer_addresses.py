"""Stores the last known addresses of a node's peers, so that it can reach them at its next start.

The replicated state has the addresses too, but a node only gets that state from its peers. The file
is text, with one line `<node id> <host:port>` per peer.
"""

from collections.abc import Mapping
from typing import Final

from raftlog.addresses import InvalidAddress, normal
from raftlog.disk.fs import replace_file
from raftlog.errors import Misconfigured
from raftlog.logs import get_logger
from raftlog.seams import FileSystem

log = get_logger()

FILE_NAME: Final = "members"
FORMER_NAME: Final = "former-members"
"""The file of the addresses that peers no longer use, in the format of `members`."""


def write_addresses(fs: FileSystem, addresses: Mapping[int, str], name: str = FILE_NAME) -> None:
    """Store the addresses by node id. Raises OSError and DiskFailed."""
    lines = [f"{node} {address}\n" for node, address in addresses.items()]
    replace_file(fs, name, "".join(lines).encode())


def update_addresses(fs: FileSystem, addresses: Mapping[int, str], name: str = FILE_NAME) -> None:
    """Store the peers' addresses, and only log an OSError: the next start can use older addresses.

    A failed sync still raises DiskFailed.
    """
    try:
        write_addresses(fs, addresses, name)
    except OSError as error:
        log.warning("cannot store the peers' addresses", error=str(error))


def read_addresses(fs: FileSystem, name: str = FILE_NAME) -> dict[int, str]:
    """Return the stored addresses by node id, or an empty dict if the file does not exist.

    Raises Misconfigured if the file is damaged. An invalid address, which earlier releases may have
    stored, is logged and left out.
    """
    if not fs.exists(name):
        return {}
    file = fs.open(name)
    try:
        pairs = [line.split(" ") for line in file.pread(file.size(), 0).decode().splitlines()]
        return _usable({int(node): address for node, address in pairs})
    except ValueError as error:
        raise Misconfigured(f"{name}: {error}; restore the file from a copy") from error
    finally:
        file.close()


def _usable(addresses: Mapping[int, str]) -> dict[int, str]:
    found = {}
    for node, address in addresses.items():
        try:
            found[node] = normal(address)
        except InvalidAddress as error:
            log.warning("a peer's stored address cannot be used", peer=node, reason=str(error))
    return found
