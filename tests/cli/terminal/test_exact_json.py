import json
from decimal import Decimal

import pytest

from cli.terminal.exact_json import dumps, dumps_each
from partitions.clients.registry import formats


@pytest.mark.parametrize("ensure_ascii", [False, True])
def test_a_decoded_number_keeps_all_its_digits(ensure_ascii):
    text = '{"a": [1.123456789012345678, -1E-400, 0.1, 1e+16], "b": "1.123456789012345678"}'
    value = formats.parse("JSON", "{}", {}).decode(text.encode()).value
    assert dumps(value, ensure_ascii=ensure_ascii) == text


@pytest.mark.parametrize("count", [0, 1, 5])
def test_many_documents_are_written_as_each_alone(count):
    documents = [[], '", "', [Decimal("0.10"), {"a": ["", ""]}], None, ""][:count]
    assert dumps_each(documents) == list(map(dumps, documents))


def test_other_values_are_written_as_by_python():
    document = {"é": [None, True, 1.5, "\n"]}
    assert dumps(document) == json.dumps(document, ensure_ascii=False)
    with pytest.raises(TypeError):
        dumps(b"")
