"""Describes the fields that a query uses, so that the others need not be decoded."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeAlias

import pyarrow as pa

from partitions.tools.tables.formats.arrow_types import Path, folded

Selection: TypeAlias = "dict[str, Selection] | None"
"""None selects a whole value. A dict maps each selected field's name, in lower case, to the
selection within that field.

It also has each name as the query spells it, since a record may have a field of just that name.
"""


def selection_of(paths: Iterable[Path]) -> Selection:
    """Return the selection of the fields at these paths. An empty path selects the whole value."""
    rests: dict[str, list[Path]] = {}
    spellings = set()
    for path in paths:
        if not path:
            return None
        rests.setdefault(folded(path[0]), []).append(path[1:])
        spellings.add(path[0])
    found = {name: selection_of(some) for name, some in rests.items()}
    return found | {name: found[folded(name)] for name in spellings}


def is_selected(selection: Selection, name: str) -> bool:
    """Return whether the selection includes any part of the field `name`."""
    return selection is None or folded(name) in selection


def within(selection: Selection, name: str) -> Selection:
    """Return the selection within the field `name`, which must itself be selected."""
    return None if selection is None else selection[folded(name)]


def selected(kind: pa.DataType, selection: Selection) -> pa.DataType:
    """Return an Arrow type without its unselected struct fields. Lists and maps stay whole."""
    if selection is None or not pa.types.is_struct(kind):
        return kind
    used = (each for each in kind if is_selected(selection, each.name))
    return pa.struct({x.name: selected(x.type, within(selection, x.name)) for x in used})
