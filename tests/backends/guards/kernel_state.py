"""Removes gossipsa's guards from a network namespace, as a reboot does."""

REMOVE_GUARDS = """
if ip link delete gossipsa-guard 2> /dev/null; then
    while ip -4 rule delete priority 32765 2> /dev/null; do :; done
    while ip -6 rule delete priority 32765 2> /dev/null; do :; done
fi
for family in ip ip6; do nft delete table $family gossipsa-guard 2> /dev/null || :; done
"""
"""A shell script."""
