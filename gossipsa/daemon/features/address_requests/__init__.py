"""Lets a standby ask for a service address, so that `gossipsa setup` can test a move in both directions."""
