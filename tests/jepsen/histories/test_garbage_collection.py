import gc

import pytest

from jepsen.histories.garbage_collection import gc_disabled


def test_the_collector_works_again_afterwards() -> None:
    with pytest.raises(ZeroDivisionError), gc_disabled():
        assert not gc.isenabled()
        _ = 1 / 0
    assert gc.isenabled()


def test_whoever_had_it_at_rest_already_keeps_it_so() -> None:
    with gc_disabled():
        with gc_disabled():
            pass
        assert not gc.isenabled()
