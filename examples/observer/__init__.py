"""A second implementation of docs/internals/protocol.md, which shares no code with gossipsa.

It is a member that keeps no copies, and shows the mesh.
"""
