"""Runs the operator's programs when this gateway takes or gives up a service address, like keepalived.

The daemon only reports which addresses it holds (`task`). The `runner` is another process, outside the
daemon's sandbox. It takes commands and users from the configuration file, which the daemon cannot write.
"""
