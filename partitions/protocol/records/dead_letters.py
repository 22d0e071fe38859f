"""Defines the header names and texts of dead-letter records that go beyond Kafka's. They are shared
by the code that writes dead letters and the code that replays them."""

from typing import Final

ADDED_KEY: Final = "__dlq.errors.key.added"
"""A dead-letter record has this header if it was given a key that the original record did not
have."""
RENAMED: Final = "__dlq.errors.header."
"""If a record has a header whose name the dead-letter topic would refuse, its dead-letter copy has
that header under this prefix plus the name."""
REJECTED: Final = "Offset rejected by client"
EXHAUSTED: Final = "Offset delivery count exceeded the threshold"
NOT_COPIED: Final = "The record is not copied"
"""A dead-letter record's header `__dlq.errors.message` says why it was dead-lettered, in Kafka's
words: REJECTED or EXHAUSTED. It may also contain NOT_COPIED, if the original record's content was
left out.

No other header has this information, so readers match these texts, and they must not change.
"""
REPLAY_GROUP: Final = "quorate-replay."
"""With a topic's name appended, the consumer group whose offsets record which dead letters have
been replayed."""
