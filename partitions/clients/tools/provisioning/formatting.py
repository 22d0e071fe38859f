"""Writes and reads a data directory's meta.properties for the commands that format."""

import secrets
from pathlib import Path
from typing import Any

from metadata.cluster.codec import check_record
from metadata.cluster.errors import RecordError
from metadata.cluster.quorum.first_users import write_first_users
from metadata.cluster.quorum.groups import METADATA_DIRECTORY
from metadata.cluster.records import ClusterCreated, FirstUser, VotersSet
from metadata.cluster.settings import BrokerSettings
from metadata.cluster.settings.peers import GENERATE_SECRET, weak_secret
from partitions.clients.tools.errors import Invalid, PreconditionFailed
from raftlog.disk.fs import OsFileSystem, make_directory
from raftlog.disk.known_peers import FORMATTING_BYTES
from raftlog.disk.properties import (
    FILE_NAME,
    Properties,
    Voter,
    encode_properties,
    read_properties,
    was_used,
    write_properties,
)
from raftlog.disk.snapshot_file import SnapshotReader
from raftlog.errors import KEEP_OLD_DATA, CorruptLog, DiskFailed, Misconfigured


def parse_voters(text: str) -> tuple[Voter, ...]:
    """Parse `node@host:port:directory,...` as in controller.quorum.voters, or raise Invalid."""
    from metadata.cluster.settings.addresses import parse_voters as parse

    try:
        parsed = parse(text)
    except ValueError as error:
        raise Invalid(f"voters: {error}") from error
    voters: list[Voter] = []
    for voter in parsed:
        if voter.directory is None:
            raise Invalid(
                f"voter {voter.node} has no directory id: write "
                f"{voter.node}@{voter.host}:{voter.port}:DIRECTORY "
                "(`quorate storage random-id` generates one)"
            )
        same = [other.node_id for other in voters if other.directory_id == voter.directory]
        if same:
            raise Invalid(
                f"voters {same[0]} and {voter.node} have the same directory id: generate one for "
                "each (`quorate storage random-id`)"
            )
        voters.append(Voter(voter.node, voter.directory, voter.host, voter.port))
    return tuple(voters)


def refuse_weak_secret(settings: BrokerSettings) -> None:
    """Raise Invalid unless `peer.secret` will do for a new cluster. The brokers of an existing one
    must go on with the secret that it has."""
    if problem := weak_secret(settings.values):
        raise Invalid(f"{problem}. Give all brokers a random one: {GENERATE_SECRET}")


def format_directory(
    data: Path,
    wanted: Properties,
    *,
    ignore_formatted: bool,
    any_id: bool = False,
    users: tuple[FirstUser, ...] = (),
) -> None:
    """Create `data` if needed, and format it with the properties `wanted`.

    A formatted directory raises PreconditionFailed, unless `ignore_formatted` is set and it has the
    same properties. `any_id` means that the directory id was generated just now, so an existing one
    is accepted. `users` are the first users of a new cluster.

    A used directory that has lost its meta.properties raises PreconditionFailed too: under a new
    identity, its old logs and votes would mislead the other brokers.
    """
    try:
        # Checked first, so that a mistake leaves no empty directory behind.
        encode_properties(wanted)
        if not (data / FILE_NAME).exists():
            _check_for_metadata(wanted)
        make_directory(str(data), 0o777)
        fs = OsFileSystem(data)
        if not fs.exists(FILE_NAME) and not was_used(fs):
            # The properties file marks the directory as formatted, so it is written last. A crash
            # cannot leave a formatted directory without its users.
            if users:
                write_first_users(fs, users)
            write_properties(fs, wanted._replace(formatting=secrets.token_bytes(FORMATTING_BYTES)))
            return
        found = read_properties(fs)
    except ValueError as error:
        raise Invalid(f"cannot format {data}: {error}") from error
    except Misconfigured as error:
        raise PreconditionFailed(f"cannot format {data}: {error}{_former_ids(data)}") from error
    except (DiskFailed, OSError) as error:
        raise PreconditionFailed(f"cannot format {data}: {error}") from error
    found = found._replace(formatting=b"", upgraded=0)  # These two are not given by the user.
    if any_id and not any(voter.directory_id == found.directory_id for voter in found.voters):
        wanted = wanted._replace(directory_id=found.directory_id)
    if found == wanted and not ignore_formatted:
        raise PreconditionFailed(
            f"{data} is already formatted with the same properties: its broker can be started "
            "(with --ignore-formatted this is not an error)"
        )
    if found != wanted:
        raise PreconditionFailed(
            f"{data} is already formatted, with a different {_difference(found, wanted)}; use "
            f"an empty directory. {KEEP_OLD_DATA}"
        )


def _former_ids(data: Path) -> str:
    """Return a sentence with the ids of the directory's sole voter, or "" if they are unknown.

    A directory id that `--standalone` has drawn is in no settings file.
    """
    try:
        snapshot = SnapshotReader(OsFileSystem(data), METADATA_DIRECTORY).meta()
    except CorruptLog, DiskFailed, OSError:
        return ""
    if len(snapshot.configuration.voters) != 1:
        return ""
    node, directory = snapshot.configuration.voters[0]
    return f". The metadata here was written with `--voter {node}@HOST:PORT:{directory.hex()}`"


def _check_for_metadata(wanted: Properties) -> None:
    """Raise ValueError if the cluster id or the voters in `wanted` would be invalid as metadata
    records.

    A new cluster's first controller has to write both to the metadata log, so they are checked
    before the directory is formatted.
    """
    try:
        check_record(ClusterCreated(wanted.cluster_id, 1))
        check_record(VotersSet(tuple([voter.node_id for voter in wanted.voters])))
    except RecordError as error:
        raise ValueError(f"no cluster can have this id or these voters: {error}") from error


def describe_directory(data: Path) -> dict[str, Any]:
    """Return a data directory's properties for output. Raises PreconditionFailed if unformatted."""
    try:
        found = read_properties(OsFileSystem(data))
    except (Misconfigured, OSError) as error:
        raise PreconditionFailed(f"{data}: {error}") from error
    return {
        "data": str(data),
        "format_version": found.format_version,
        "cluster_id": found.cluster_id,
        "node_id": found.node_id,
        "directory_id": found.directory_id.hex(),
        "voter": any(
            (voter.node_id, voter.directory_id) == (found.node_id, found.directory_id)
            for voter in found.voters
        ),
        "voters": [str(voter) for voter in found.voters],
        "recovery": found.recovery or None,
        "formatting": found.formatting.hex() or None,
        "abandoned": [f"{node}:{directory.hex()}" for node, directory in found.abandoned],
    }


def _difference(found: Properties, wanted: Properties) -> str:
    names = (name for name in Properties._fields if getattr(found, name) != getattr(wanted, name))
    return ", ".join(name.replace("_", " ") for name in names)
