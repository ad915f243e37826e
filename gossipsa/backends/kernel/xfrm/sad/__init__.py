"""The kernel's SA database: installation, deletion, counters and packet limits.

Start with `security_associations`.
"""
