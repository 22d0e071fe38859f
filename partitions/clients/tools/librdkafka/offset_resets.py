"""Notices that librdkafka's consumer has applied `auto.offset.reset` to an invalid position."""

import logging


class OffsetResets:
    """A value for the consumer's setting `logger`, since librdkafka has no event for a reset.

    Its log shares a queue with the records, so a reset is known before the next record is. The
    setting `log_level` must not turn warnings off.
    """

    def __init__(self) -> None:
        self.has_any = False

    def log(self, level: int, template: str, facility: str, *details: object) -> None:
        """Take a line of the log, as confluent-kafka passes it."""
        if facility == "OFFSET" and level >= logging.WARNING:
            self.has_any = True
