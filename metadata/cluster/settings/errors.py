"""Errors of settings."""

from raftlog.errors import Misconfigured


class InvalidConfig(Misconfigured):
    """A setting's name or value is wrong: an error of the operator or of the client."""

    def __init__(self, name: str, message: str) -> None:
        """Create the error. `name` is the invalid setting's name as the user wrote it, and
        `message` is the complete text to show."""
        super().__init__(message)
        self.name = name
        self.message = message
