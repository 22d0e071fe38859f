"""The store's feature levels, which say what formats of log entries and snapshots the members may
write, like Kafka's `metadata.version`.

A store has one level, which is part of its replicated state and never falls. Each log entry and
each snapshot records the level at which it was written. So the first entry with a higher level
raises the store's level, and a release that does not know that level stops at this entry.

| Level | What may be used from this level on                                      |
|-------|--------------------------------------------------------------------------|
| 1     | everything that is not listed below                                      |
| 2     | the operations after `CallObjects` in `operations.KINDS`                 |
|       | random ids of client sessions; negative ids of leases                    |
|       | writes that name their sender; users and roles in snapshots              |
|       | requests that exceed the size limits `operations.LEVEL_1_*`              |

A new format belongs to a new level, unless the newest level was never in use.
`metadata.store.upgrades` raises the level.
"""

from typing import Final

LEVEL_MIN: Final = 1
LEVEL_MAX: Final = 2


def unknown_level(what: str, level: object) -> str:
    """Build the error message for an entry or a snapshot that a later release has written."""
    return (
        f"{what} has version {level}, and this release supports the store's feature levels up to "
        f"{LEVEL_MAX}: upgrade it"
    )
