"""Decides whether this broker should lead, and hands over its leaderships if not.

- The detectors only report: `slow_disk`, `slow_broker` and `lost_appends`.
- `conditions` has the table of what each broker has announced about itself.
- `decision` has the pure function that says whether this broker drains, and why.
- `monitor` runs these every second, and `hand_over` moves the leaderships.
- `step_down` gives up single partitions whose appends are lost.
"""
