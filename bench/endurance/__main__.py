"""`python -m bench.endurance`"""

from __future__ import annotations

from bench.endurance.command import main

main(prog_name="python -m bench.endurance")
