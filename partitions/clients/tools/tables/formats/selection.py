"""Defines `Selection`, a tree of the record fields that an SQL query uses, so that the other fields
need not be decoded."""

from collections.abc import Iterable

import pyarrow as pa

from partitions.clients.tools.tables.formats.arrow_types import Path, folded

type Selection = dict[str, Selection] | None
"""None selects a whole value. A dict maps each selected field's name, in lower case, to the
selection within that field.

It also has each name as the query spells it, since a record may have a field of just that name.
"""


def selection_of(paths: Iterable[Path]) -> Selection:
    """Build a tree of the record fields to decode from `paths`, each of which lists the names that
    lead to one field. An empty path means the whole value, which gives None."""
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
    """Return whether `selection`, a tree of the record fields that a query uses, includes any part
    of the field `name`."""
    return selection is None or folded(name) in selection


def within(selection: Selection, name: str) -> Selection:
    """Return the subtree for the field `name` in `selection`, a tree of the record fields that a
    query uses. That field must be in the tree. None means that all its subfields are used."""
    return None if selection is None else selection[folded(name)]


def selected(kind: pa.DataType, selection: Selection) -> pa.DataType:
    """Return the Arrow type `kind` with only the struct fields in `selection`, the ones that a
    query uses. Lists and maps stay whole."""
    if selection is None or not pa.types.is_struct(kind):
        return kind
    used = (each for each in kind if is_selected(selection, each.name))
    return pa.struct({x.name: selected(x.type, within(selection, x.name)) for x in used})
