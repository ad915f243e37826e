"""Continues the IKE message IDs of a client across owners."""
