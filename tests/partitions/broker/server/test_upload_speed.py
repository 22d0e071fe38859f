"""How a connection earns and loses its rating."""

import pytest

from partitions.broker.server.upload_speed import BEST, NEW, PROVEN, STEP_BYTES, UploadSpeed

US = 1_000_000


def test_requests_that_have_piled_up_raise_the_rating_only_once():
    speed = UploadSpeed()
    for now_us in range(0, US, US // 10):
        speed.completed(now_us, BEST)
    assert speed.rating == PROVEN
    for second in range(1, 10):
        speed.completed(second * US, BEST)
    assert speed.rating == BEST


def test_a_late_step_costs_one_rating_and_is_not_doubled():
    speed = UploadSpeed()
    speed.rating = BEST
    speed.expect(50_000, 100_000, 0)
    assert (speed.next_step(100_000, US // 10), speed.rating) == (200_000, BEST)
    speed.expect(100_000, 200_000, US // 10)
    assert (speed.next_step(200_000, US), speed.rating) == (200_000 + STEP_BYTES, BEST - 1)


def test_waiting_for_the_broker_makes_nobody_late():
    speed = UploadSpeed()
    speed.expect(10, 100_000, 0)
    speed.pause(5)
    assert speed.paused_us(US + 5) == US
    speed.expect(10, 100_000, 10 * US)
    assert (speed.next_step(100_000, 10 * US + 5), speed.rating) == (200_000, NEW)


def test_a_request_that_has_waited_long_proves_little():
    speed = UploadSpeed()
    for now_us in range(0, 100 * US, 10 * US):
        speed.pause(now_us)
        speed.expect(10, 100_000, now_us + 9 * US)
        speed.completed(now_us + 9 * US, BEST)
    assert speed.rating == PROVEN


@pytest.mark.parametrize(
    ("was_emptied", "has_emptied", "silence_us", "is_late"),
    [
        pytest.param(False, False, 0, False, id="the bytes were there, and more keep coming"),
        pytest.param(True, True, US - 1000, False, id="the receive window was full at once"),
        pytest.param(True, False, 0, True, id="the last bytes have only just come"),
        pytest.param(False, True, 1000, True, id="the bytes trickle"),
    ],
)
def test_whose_fault_a_late_read_is(was_emptied, has_emptied, silence_us, is_late):
    speed = UploadSpeed()
    speed.expect(10, 100_000, 0)
    speed.got_piece(0, was_emptied, lambda: 0)
    speed.got_piece(US, has_emptied, lambda: silence_us)
    speed.completed(US, BEST)
    assert speed.rating == (0 if is_late else PROVEN)
