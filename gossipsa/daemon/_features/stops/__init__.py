"""Drains the gateway before strongSwan stops."""
