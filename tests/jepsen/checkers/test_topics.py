import pytest

from jepsen.checkers.topics import judge
from tests.jepsen.checkers.histories import history

MADE = '1 ok create ["a",[1,100]]'


@pytest.mark.parametrize(
    ("text", "valid"),
    [
        (f'{MADE}; 2 ok look {{"a":[1,100]}}', True),
        (f"{MADE}; 2 ok look {{}}", False),
        (f'{MADE}; 1 ok set ["a",[1,200]]; 2 ok look {{"a":[1,100]}}', False),
        (f'{MADE}; 1 info set ["a",[1,200]]; 2 ok look {{"a":[1,100]}}', True),
        (f'{MADE}; 1 info set ["a",[1,200]]; 2 ok look {{"a":[1,200]}}', True),
        (f'{MADE}; 1 fail set ["a",[1,200]]; 2 ok look {{"a":[1,200]}}', False),
        (f'{MADE}; 1 ok delete ["a",null]; 2 ok look {{"a":[1,100]}}', False),
        (f'{MADE}; 2 ok look {{"a":[1,100],"b":[1,100]}}', False),
        (f'{MADE}; 2 ok look {{}}; 2 ok look {{"a":[1,100]}}', True),
        (f'{MADE}; 2 ok look {{}}; 3 ok look {{"a":[1,100]}}', False),
        (MADE, None),
    ],
)
def test_every_broker_has_to_know_what_was_acknowledged(text: str, valid: bool | None) -> None:
    assert judge(history(text)).valid is valid


def test_a_sentence_says_what_is_wrong() -> None:
    assert judge(history(f"{MADE}; 2 ok look {{}}")).anomalies == {
        "lost-change": ["process 2's look at 0.000000 s saw a as None, expected [1, 100]"]
    }
