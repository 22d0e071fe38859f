"""What consumer, share and streams groups have in common: the broker assigns the partitions.

Members only send heartbeats. A change of the group leads to a new target assignment, and every
member goes there by itself: first it gives up what it has to, then it gets what others have given
up. Members whose partitions stay the same notice nothing.
"""
