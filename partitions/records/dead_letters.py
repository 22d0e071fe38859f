"""Defines the header names and texts that the writer of dead-letter records and their replay share,
in addition to Kafka's."""

from __future__ import annotations

from typing import Final

ADDED_KEY: Final = "__dlq.errors.key.added"
"""A dead-letter record has this header if it was given a key that the original record did not
have."""
RENAMED: Final = "__dlq.errors.header."
"""This prefix is added to the name of an original header that the dead-letter topic would
refuse."""
REJECTED: Final = "Offset rejected by client"
EXHAUSTED: Final = "Offset delivery count exceeded the threshold"
NOT_COPIED: Final = "The record is not copied"
"""The header `__dlq.errors.message` contains REJECTED or EXHAUSTED, which are Kafka's texts, and
may also contain NOT_COPIED. No other header has the cause, so these words must not change."""
REPLAY_GROUP: Final = "quorate-replay."
"""This prefix plus a topic's name is the consumer group whose offsets record which dead letters
have been replayed."""
