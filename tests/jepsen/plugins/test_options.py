import pytest

from jepsen.adapter import Option, Unsuitable
from jepsen.plugins.options import HIDDEN, configured, recorded


class Shop:
    copies = Option(3, "of each key")
    sync_mode = Option("always", choices=("always", "never"))
    share = Option(0.5)
    strict = Option(default=True)
    pin = Option(0, secret=True)

    def __init__(self):
        self.seen = self.copies, self.sync_mode, self.share, self.strict, self.pin


class SmallShop(Shop):
    copies = 1


def test_an_adapter_has_its_values_from_its_beginning():
    given = {"copies": "5", "sync-mode": "never", "share": "1", "strict": "False", "pin": "7"}
    assert configured(Shop, given)().seen == (5, "never", 1.0, False, 7)
    assert Shop().seen == (3, "always", 0.5, True, 0)


def test_all_values_are_recorded_but_secrets():
    defaults = {"copies": 3, "sync-mode": "always", "share": 0.5, "strict": True}
    assert recorded(Shop, {}) == defaults
    assert recorded(Shop, {"pin": "7", "copies": "1"}) == defaults | {"pin": HIDDEN, "copies": 1}


@pytest.mark.parametrize(
    ("adapter", "name", "text", "said"),
    [
        (Shop, "copis", "1", r"no option 'copis'.*copies=3 \(of each key\); sync-mode=always"),
        (Shop, "copies", "1.5", "copies is a whole number, not '1.5'"),
        (Shop, "share", "nan", "a number"),
        (Shop, "strict", "maybe", "true or false"),
        (Shop, "sync-mode", "", "one of always, never"),
        (Shop, "pin", "x", r"not \(secret\)"),
        (SmallShop, "copies", "2", "no option 'copies'"),
        (object, "copies", "2", "It has no options"),
    ],
)
def test_what_is_wrong_with_an_option(adapter, name, text, said):
    with pytest.raises(Unsuitable, match=said):
        configured(adapter, {name: text})
