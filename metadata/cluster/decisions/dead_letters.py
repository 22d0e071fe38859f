"""Records who has set up a share group's dead letters, so that brokers can ask for that client's
permissions whenever they copy a record."""

from collections.abc import Mapping

from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.feature_levels import DEAD_LETTER_OWNERS
from metadata.cluster.image import MetadataImage
from metadata.cluster.settings.consistency import DEAD_LETTERS
from metadata.cluster.settings.groups.dead_letter_owner import COPIES, OWNER


def owner_after(
    image: MetadataImage, before: Mapping[str, str], after: Mapping[str, str | None], client: str
) -> str | None:
    """Return the owner of a group's dead letters, once its settings have changed as requested.

    `client` has made the request, and is empty for an administrator. Any other client becomes the
    owner by redirecting the dead letters or turning on their copies, and cannot choose the owner.
    """
    if before.get(DEAD_LETTERS) and not after.get(DEAD_LETTERS):
        return None
    if not client or image.feature_level < DEAD_LETTER_OWNERS:
        return after.get(OWNER)
    if (after.get(OWNER) or "") != before.get(OWNER, ""):
        text = f"changing {OWNER} needs ALTER on the cluster"
        raise MetadataError(ErrorCode.POLICY_VIOLATION, text)
    is_redirected = after.get(DEAD_LETTERS) != before.get(DEAD_LETTERS)
    if after.get(DEAD_LETTERS) and (is_redirected or (_copies(after) and not _copies(before))):
        return client
    return before.get(OWNER)


def _copies(settings: Mapping[str, str | None]) -> bool:
    return (settings.get(COPIES) or "").lower() == "true"
