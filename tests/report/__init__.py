"""Makes the figures of docs/internals/testing.md from recorded results."""
