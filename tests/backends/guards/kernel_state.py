"""Removes gossipsa's guards from a network namespace, as a reboot does."""

REMOVE_GUARDS = """
if ip link delete gossipsa-guard 2> /dev/null; then
    while ip -4 rule delete priority 32765 2> /dev/null; do :; done
    while ip -6 rule delete priority 32765 2> /dev/null; do :; done
fi
"""
"""A shell script."""
