"""The kernel's security policy database: blocks, guard policies, and other programs' policies."""
