"""Copy states keep the texts that earlier releases have stored."""

import pytest

from partitions.clients.copy.cluster.copy_states import CopyState, RestoreScope, decode, encode
from partitions.clients.copy.comparison import overtaken_text
from partitions.clients.copy.model import CopyFaultKind

ID = "0f" * 16


@pytest.mark.parametrize(
    "ending, fields",
    [
        ("", {}),
        (" stopped: a/b restore of 5 stopped: c", {"stopped": "a/b restore of 5 stopped: c"}),
        (" restore of 17", {"restore": RestoreScope(17)}),
        (" restore of 17 until 0", {"restore": RestoreScope(17, 0)}),
        (" restore of 17 with all records", {"restore": RestoreScope(17, None, True)}),
        (" restore of 17 until 9 with all records", {"restore": RestoreScope(17, 9, True)}),
    ],
)
def test_released_texts(ending, fields):
    text, copy_state = f"a/b/{ID}{ending}", CopyState("a/b", ID, **fields)
    assert (encode(copy_state), decode(text)) == (text, copy_state)


@pytest.mark.parametrize("text", ["", "a tool", ID, "c/0f", f"c/{ID} x", f"c/{ID} restore of x"])
def test_other_texts_are_not_copy_states(text):
    assert decode(text) is None


def test_a_mirror_that_retention_has_overtaken_is_recognized_by_the_released_sentence():
    text = f"c/{ID} stopped: the source has deleted offset 4 before they were copied"
    assert encode(CopyState("c", ID, stopped=overtaken_text(4, 5))) == text
    assert decode(text).stopped_by is CopyFaultKind.OVERTAKEN


def test_a_reason_fits_into_the_setting():
    text = encode(CopyState("c", ID, stopped="a\n\0b" * 1000))
    assert text.isprintable()
    assert len(text) < 1000
