"""Clients of this gateway that leave it by plan, or are called back to it."""
