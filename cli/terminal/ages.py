"""Shows the age of a lag in tables. JSON has it in seconds."""

from collections.abc import Mapping
from typing import Any

from partitions.clients.tools.words import age


def with_age(row: Mapping[str, Any]) -> dict[str, Any]:
    """Return a row that has the text `age` in place of `age_s`."""
    text = None if row["age_s"] is None else age(row["age_s"])
    return dict(("age", text) if key == "age_s" else (key, value) for key, value in row.items())
