from contextlib import nullcontext
from functools import partial

import pytest

from jepsen.links import kinds
from jepsen.links.links import Effect, Links


def test_without_any_links_they_say_why(monkeypatch: pytest.MonkeyPatch) -> None:
    for name, each in kinds.KINDS.items():
        monkeypatch.setitem(kinds.KINDS, name, each._replace(missing=lambda: "it is Tuesday"))
    with kinds.open_links(None, 3) as links:
        assert type(links) is Links
        reasons = set(links.lacks().values())
    assert reasons == {"; ".join(f"{name}: it is Tuesday" for name in kinds.KINDS)}


@pytest.mark.parametrize(
    ("effects", "best"),
    [(["slow"], "proxies"), (["loss"], "namespaces"), (["cut"], "namespaces")],
)
def test_the_default_can_do_what_is_asked_for(
    monkeypatch: pytest.MonkeyPatch, effects: list[Effect], best: str
) -> None:
    made = {name: Links(name) for name in kinds.KINDS}
    lacks: dict[str, dict[Effect, str]] = {
        "namespaces": {"slow": "no netem"},
        "proxies": {"loss": ""},
    }
    for name in kinds.KINDS:
        kind = kinds.Kind(lambda: None, partial(dict, lacks[name]), partial(_made, made[name]))
        monkeypatch.setitem(kinds.KINDS, name, kind)
    with kinds.open_links(None, 3, effects) as links:
        assert links is made[best]


def _made(links: Links, nodes: int) -> nullcontext[Links]:
    return nullcontext(links)
