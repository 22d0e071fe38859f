"""Stores the first users of a new cluster, who are defined when a voter's directory is formatted.

Their credentials and ACLs are metadata records in a file of the directory. The first controller
writes them to the metadata log, together with the record that creates the cluster. After that the
file has no effect. Each voter has one, because any of them may become the first controller.
"""

from typing import Final

from metadata.cluster.codec import ENTRY_BYTES_MAX, decode_entry, encode_entry
from metadata.cluster.records import FirstUser
from raftlog.disk.fs import replace_file
from raftlog.errors import Misconfigured
from raftlog.seams import FileSystem

FILE_NAME: Final = "first-users"


def write_first_users(fs: FileSystem, records: tuple[FirstUser, ...]) -> None:
    """Write the credentials and ACLs of a new cluster's initial users to the file `first-users` in
    the data directory, atomically and durably."""
    replace_file(fs, FILE_NAME, encode_entry(records))


def read_first_users(fs: FileSystem) -> tuple[FirstUser, ...]:
    """Read the credentials and ACLs of a new cluster's initial users from the file `first-users`.

    Return an empty tuple if the file does not exist. Raises Misconfigured if it has other types of
    records.
    """
    if not fs.exists(FILE_NAME):
        return ()
    file = fs.open(FILE_NAME)
    try:
        records = decode_entry(file.pread(ENTRY_BYTES_MAX, 0))
    finally:
        file.close()
    users = tuple([record for record in records if isinstance(record, FirstUser)])
    if len(users) < len(records):
        raise Misconfigured(f"{FILE_NAME} has records other than user credentials")
    return users
