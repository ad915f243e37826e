"""Tells the mesh that this gateway has joined, and that `gossipsa setup` has yet to restart its charon.

`health.joining` judges that on the other gateways.
"""
