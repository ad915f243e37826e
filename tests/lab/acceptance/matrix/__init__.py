"""The fault matrix: each fault strikes an owner and a standby of an installed mesh, and is then repaired.

`faults.py` has the rows and `layouts.py` the deployments. `cell.py` observes a cell; `judge.py` judges it.
"""
