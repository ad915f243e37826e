"""A deterministic simulator that runs the real core and install procedures on a virtual clock.

A run is determined by its seed, byte for byte. Faults are injected while checkers watch; then everything is
repaired and the mesh must settle. See docs/internals/simulator.md and `python -m sim --help`. Start reading
at `cluster`, then `host`.

- The simulated world: `cluster`, `host`, `process`, `kernel`, `ike_daemon`, `client`, `network`.
- Running the product's code: `driver` and `install`.
- Faults: `faults`, `fault_kinds`, `schedule`, `scenarios`.
- Finding bugs: `checkers`, `standard`, `campaign`, `shrink`, `kept`, `marks`, `mutations`.
- Variants: `addresses` (service addresses), `tickets`, `mesh` (membership alone).
"""
