"""Decides on renewing the owner token: a random value, kept both in the metadata and in the object
store, which shows that this cluster, and not a copy of it, owns its folder there."""

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.feature_levels import OBJECT_STORE_OWNER, require_level
from metadata.cluster.image import MetadataImage
from metadata.cluster.records import OwnerTokenSet


def set_owner_token(
    image: MetadataImage, seen: bytes | None, record: OwnerTokenSet
) -> Decision[bool]:
    """Replace the random token that proves that this cluster owns its folder in the object store,
    but only if the current token is `seen` (compare-and-swap). The result says whether it was
    replaced."""
    require_level(image, OBJECT_STORE_OWNER, "tokens for the owner of the object store")
    present = image.owner_token
    if seen != (None if present is None else present.token):
        return Decision((), False)
    return Decision((record,), True)
