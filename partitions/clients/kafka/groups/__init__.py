"""Administers groups of all kinds, and consumes as a member of a share group.

- `descriptions` lists, describes and deletes groups.
- `progress` reads their offsets and their lag, and `ages` how long that has waited.
- `resets` moves and deletes their offsets.
- `starts` copies where they start without a commit.
- `share_consumer` is a member of a share group.

Share groups use other requests for their offsets than the other kinds do. So the functions for
offsets take the group's kind, which its description has.
"""
