"""What the commands of `quorate jepsen` do besides single runs and simulations.

- `analysis` checks a history file, which another program may have written.
- `report_server` shows the reports of all stored runs.
- `mutant_matrix` measures how fast deliberate bugs are detected.
- `presets` has options that reproduce published findings.
"""
