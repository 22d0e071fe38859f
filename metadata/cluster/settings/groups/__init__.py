"""Defines the settings of consumer, share and streams groups, for brokers and for single groups.

A single group's settings begin with its kind, and most of them override a broker's:
`consumer.session.timeout.ms` takes the place of `group.consumer.session.timeout.ms`. Brokers'
settings also limit their values: `group.consumer.min.session.timeout.ms` and
`group.consumer.max.session.timeout.ms`.

- `consumer`, `share` and `streams` each have two tables: for brokers, and for a single group.
- `definitions` joins those tables. Add a new kind of group there.
- `overrides` derives a group's setting from a broker's.
- `timeouts` defines the session timeouts and heartbeat intervals that all kinds have.
- `intervals` defines their assignment intervals.
- `dead_letter_owner` has the format of `errors.deadletterqueue.owner`.
"""

from metadata.cluster.settings.groups.definitions import GROUPS, OF_ONE_GROUP

__all__ = ["GROUPS", "OF_ONE_GROUP"]
