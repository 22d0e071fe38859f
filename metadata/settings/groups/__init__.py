"""Settings of groups: a module for each kind, with the settings of brokers and of single groups.

A single group's settings begin with its kind, and most of them override a broker's:
`consumer.session.timeout.ms` takes the place of `group.consumer.session.timeout.ms`. Their values
are limited by brokers' settings, too: `group.consumer.min.session.timeout.ms` and
`group.consumer.max.session.timeout.ms`. `overrides` makes such a definition of a broker's one.

To add a kind of groups, write a module with both tables, and add them to `definitions`.
"""

from __future__ import annotations

from metadata.settings.groups.definitions import GROUPS, OF_ONE_GROUP

__all__ = ["GROUPS", "OF_ONE_GROUP"]
