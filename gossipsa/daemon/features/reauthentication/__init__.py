"""Keeps a client's deadline for reauthentication across moves and restarts of charon."""
