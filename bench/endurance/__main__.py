"""`python -m bench.endurance`"""

from bench.endurance.command import main

main(prog_name="python -m bench.endurance")
