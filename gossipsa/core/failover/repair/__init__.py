"""Notices that an owned client is not served, whatever the cause, and repairs it (rule R17)."""
