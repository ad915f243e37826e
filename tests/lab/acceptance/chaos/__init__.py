"""The chaos lab: plays a history on a mesh, and compares each client with its twin at a plain gateway.

`history.py` has the language, and `draw.py` writes histories. `player.py` plays one on the hosts of
`lab.py`, and `judge.py` judges its record.
"""
