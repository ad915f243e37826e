"""The commands that issue and distribute mesh identities and trust lists."""
