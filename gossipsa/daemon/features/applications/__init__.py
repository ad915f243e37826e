"""Lets programs on this host follow the gateway's clients, and attach values that move with them.

`requests` does the work. `gossipsa.api` is the client, and the core replicates the attachments.
"""
