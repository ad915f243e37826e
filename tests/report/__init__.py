"""Makes the figures of docs/testing.md from recorded results."""
