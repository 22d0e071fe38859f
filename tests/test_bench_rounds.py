"""Benchmarks count no round of a system that still gets faster."""

from bench.rounds import in_turn


def test_a_system_is_measured_only_after_its_figures_have_stopped_improving():
    rates = {"jvm": iter([10, 20, 19, 40, 41, 40, 42, 43, 41]), "ours": iter([30] * 6)}
    times = {"jvm": iter([9] * 9), "ours": iter([8, 8, 8, 7, 8, 9])}

    def measure(side, number):
        return {"per_second": next(rates[side]), "p50_us": next(times[side]), "p99_us": 99 - number}

    found = in_turn(rates, measure)
    assert found["per_second"] == {"jvm": 42, "ours": 30}
    assert found["p50_us"] == {"jvm": 9, "ours": 8}
