"""The fields that a query uses, so that the others need not be decoded."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeAlias

import pyarrow as pa

from partitions.tools.tables.formats.arrow_types import Path, folded

Selection: TypeAlias = "dict[str, Selection] | None"
"""None is a whole value. Otherwise it has what is used of each field, by its `folded` name.

It also has each name as the query spells it, since a record may have a field of just that name.
"""


def selection_of(paths: Iterable[Path]) -> Selection:
    """The whole of each field that one of the paths leads to."""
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
    """Whether any part of this field is used."""
    return selection is None or folded(name) in selection


def within(selection: Selection, name: str) -> Selection:
    """What is used of a field that is selected."""
    return None if selection is None else selection[folded(name)]


def selected(kind: pa.DataType, selection: Selection) -> pa.DataType:
    """The type without the other fields. Only structs have parts."""
    if selection is None or not pa.types.is_struct(kind):
        return kind
    used = (each for each in kind if is_selected(selection, each.name))
    return pa.struct({x.name: selected(x.type, within(selection, x.name)) for x in used})
