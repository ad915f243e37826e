"""`make showcase`: a pair with gossipsa and a pair with keepalived meet a power cut and a reboot.

`run` prepares the machine, `__main__` boots a kernel for each pair, and `story` runs inside it.
"""
