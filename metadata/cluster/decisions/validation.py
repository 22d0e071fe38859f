"""Validates every entry of the metadata log before the controller proposes it.

A committed entry that cannot be applied, saved in a snapshot or loaded from one would crash every
broker, at every start. So the controller first encodes the entry, and applies it to a copy of the
metadata. Each kind of request also has its own checks, with Kafka's errors; this is the safety net
for a missing one.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from metadata.cluster.codec import encode_entry
from metadata.cluster.errors import ErrorCode, ImageError, MetadataError, RecordError
from metadata.cluster.feature_levels import check_known
from metadata.cluster.image import MetadataImage, apply_records
from metadata.cluster.records import Record

USERS_BYTES_MAX: Final = 256 * 1024 * 1024
"""The limit on the total size of the cluster's dynamic settings, ACLs, credentials and quotas.
Everything else in the metadata is limited by its count, so a snapshot stays far below the gigabyte
that a follower accepts."""


class Validated(NamedTuple):
    """An encoded entry that has passed a dry run."""

    payload: bytes
    image: MetadataImage
    """The metadata after the entry has been applied."""


def validated(image: MetadataImage, records: Sequence[Record]) -> Validated:
    """Encode the records, and apply them to `image` on trial.

    Raises INVALID_REQUEST for a value that no record can have, an entry that is too large, or
    records that contradict the image, and POLICY_VIOLATION if the state would become too large.
    """
    try:
        payload = encode_entry(records)
        after, _ = apply_records(image, records, image.position)
        check_known(after)
    except (RecordError, ImageError) as error:
        raise MetadataError(ErrorCode.INVALID_REQUEST, str(error)) from error
    if after.users_bytes > max(image.users_bytes, USERS_BYTES_MAX):
        raise MetadataError(
            ErrorCode.POLICY_VIOLATION,
            f"the cluster's settings, users, ACLs and quotas would have more than "
            f"{USERS_BYTES_MAX} bytes, which every broker keeps in memory: delete some first",
        )
    return Validated(payload, after)
