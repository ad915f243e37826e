"""The fault matrix: each fault strikes an owner and a standby of an installed mesh, and is then repaired.

`faults.py` has the rows. The chaos lab plays and judges them, as the histories of `chaos/cells.py`.
"""
