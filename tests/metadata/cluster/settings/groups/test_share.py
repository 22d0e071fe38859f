from math import inf

import pytest

from metadata.cluster.settings.errors import InvalidConfig
from metadata.cluster.settings.groups import OF_ONE_GROUP

(RESET,) = [each for each in OF_ONE_GROUP if each.name == "share.auto.offset.reset"]


@pytest.mark.parametrize(
    "text, age_ms",
    [
        ("latest", 0),
        ("earliest", inf),
        ("by_duration:P1D", 86_400_000),
        ("by_duration:pt1.5s", 1500),
    ],
)
def test_where_a_group_begins(text: str, age_ms: float) -> None:
    assert RESET.parse(text) == age_ms


@pytest.mark.parametrize("text", ["", "none", "by_duration", "by_duration:", "by_duration:-PT1H"])
def test_beginnings_that_there_are_not(text: str) -> None:
    with pytest.raises(InvalidConfig, match="latest, earliest or by_duration"):
        RESET.parse(text)
