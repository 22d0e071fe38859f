"""Commands as users who have few permissions."""
