"""Who serves a client.

What happens when a gateway dies is in three files: dead_gateways.py says with which of its clients to begin,
states.py which steps each of them goes through, takeovers.py what is done in each step. All that is known of
one client is in case.py.
"""
