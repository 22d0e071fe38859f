"""A small plan for the benchmark."""

from cli.bench.plan import BenchPlan, MeasurementLength

RATE, COUNT, WARMUP = 500, 5000, 500
"""One second of warm-up, then ten that count."""
PLAN = BenchPlan(
    [b"x"], MeasurementLength(10), MeasurementLength(1), 1, False, RATE, None, True, 1, 1, {}, 1, 1
)
