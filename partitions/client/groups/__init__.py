"""Groups of all kinds: what operators ask and change, and a member of a share group.

`descriptions` lists, describes and deletes groups. `progress` has their offsets and lag, and
`resets` moves and deletes offsets. A share group has other requests for its offsets than the other
kinds, so these functions take the kind, which a description has. `share_consumer` is the member.
"""
