"""Keeps local users away from the HA link, on which charon and gossipsa exchange keys in the clear."""
