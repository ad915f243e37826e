"""The commands that start and stop processes, and integrate them with the host.

- The daemon: `running`, `restarting`, `leaving`.
- The programs of `[[notify]]`: `notify`.
- The client agent: `client`.
- The host: `ha_guard` protects charon's HA link, and `completion` prints the scripts for bash and zsh.
"""
