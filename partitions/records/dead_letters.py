"""Names on which the writer of dead letters and their replay agree, besides Kafka's."""

from __future__ import annotations

from typing import Final

ADDED_KEY: Final = "__dlq.errors.key.added"
"""A dead letter has this header if its key is not the record's."""
RENAMED: Final = "__dlq.errors.header."
"""This is put before the name of a header that the dead letter's topic would refuse."""
REJECTED: Final = "Offset rejected by client"
EXHAUSTED: Final = "Offset delivery count exceeded the threshold"
NOT_COPIED: Final = "The record is not copied"
"""The header `__dlq.errors.message` has one of the first two sentences, which are Kafka's, and may
have the third. No other header has the cause, so these words must not change."""
REPLAY_GROUP: Final = "quorate-replay."
"""With a topic's name, this is the group whose offsets say which of its dead letters were sent
back."""
