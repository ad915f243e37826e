"""Keeps local users away from the HA link, on which charon and gossipsa exchange keys in the clear.

The guard consists of two cgroup BPF programs. Start with `programs`. `attachment` installs them through `bpf`
for the users that `charon_users` finds. `protection` and `sockets` report the link's state, and `removal`
keeps it safe when gossipsa is uninstalled.
"""
