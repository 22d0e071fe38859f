"""Defines the log entries about tiered storage, and the state (`Tier`) that they build up when they
are committed, which is the same on every replica.

A log's snapshot has this state as of the last such entry, which may lie after the snapshot's
position. So entries up to `Tier.index` are not applied again.
"""

from typing import NamedTuple

from partitions.broker.storage.remote.segments import NO_SEGMENTS, RemoteList, RemoteSegment


class Uploaded(NamedTuple):
    """A log entry that adds uploaded segments to the list of remote segments."""

    log_start: int
    """The leader's log start offset. Only below it may `segments` leave a gap after earlier
    ones."""
    segments: tuple[RemoteSegment, ...]


class LocalTrim(NamedTuple):
    """A log entry that lets replicas delete their local copies of the records below an offset."""

    local_start: int


class DropRemote(NamedTuple):
    """A log entry that turns tiering off: the log forgets all remote segments, and starts at this
    offset or later."""

    drop_remote_below: int


TierControl = Uploaded | LocalTrim | DropRemote


class Tier(NamedTuple):
    """What the committed entries of one log say about its segments in the object store."""

    segments: RemoteList = NO_SEGMENTS
    """Those that end after the log start offset."""
    end: int = 0
    """The offset after the last segment that an `Uploaded` entry has added; 0 for none."""
    local_start: int = 0
    """Local files below this offset are deleted. It is never above `end`."""
    restored_end: int = 0
    """If the log was restored from tiered storage, its local part began at this offset, and the
    records below it are copied from the original partition's objects. Otherwise this is 0."""
    index: int = 0  # type: ignore[assignment]  # takes the name of tuple.index
    """The Raft index of the last entry about tiered storage that was applied."""

    @property
    def reach(self) -> int:
        """The end offset of the records that are in the object store, including those that a
        restore has yet to copy there; 0 if there are none."""
        return max(self.end, self.restored_end)

    def trimmed(self, log_start: int) -> Tier:
        """Return the state without the segments that end at or below `log_start`."""
        segments = self.segments.trimmed(log_start)
        return self if segments is self.segments else self._replace(segments=segments)

    def with_local_start(self, offset: int) -> Tier:
        """Return the state with `local_start` raised to `offset`, but never beyond the uploaded
        records."""
        return self._replace(local_start=max(self.local_start, min(offset, self.end)))

    def with_uploaded(self, uploaded: Uploaded) -> Tier:
        """Return the state with the segments of an `Uploaded` entry added to the list of remote
        segments. They are ignored unless they continue that list, or begin a new one at
        `uploaded.log_start`.

        The replica's own log start must not decide that: with a full disk it may be later than that
        of the others, and all replicas must reach the same state.
        """
        base, end = uploaded.segments[0].base, uploaded.segments[-1].end
        if base == self.end:
            return self._replace(segments=self.segments.extended(uploaded.segments), end=end)
        if max(base, self.end) <= uploaded.log_start < end:
            return self._replace(segments=NO_SEGMENTS.extended(uploaded.segments), end=end)
        return self


NO_TIER = Tier()
